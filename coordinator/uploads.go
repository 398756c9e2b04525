package coordinator

import (
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/coordinator/internal/backup"
	"github.com/conch-lock/conch/coordinator/internal/httperror"
	"github.com/conch-lock/conch/coordinator/internal/httpjson"
)

// uploadHandler serves PUT /snapshot, whose body is a backup. The response is the value for [api.ChangeCellRequest.Backup].
type uploadHandler struct {
	uploads   *backup.Uploads
	onStored  func()
	receiving sync.Mutex // a node receives one upload at a time
}

func (h *uploadHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !h.receiving.TryLock() {
		httperror.WriteHTTP(w, apierror.Overloaded("this node is already receiving a backup: retry later, or use another node"))
		return
	}
	defer h.receiving.Unlock()
	// If the connection is closed, reading the body fails below.
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(maxBackupTime))
	who, _ := CallerOf(r.Context())
	conn, _ := who.Conn.(*clientport.Conn)
	stored, e := h.uploads.Receive(spooledBody{r.Body, conn})
	if e != nil {
		httperror.WriteHTTP(w, e)
		return
	}
	h.onStored()
	httpjson.Plain.Respond(w, stored)
}

// spooledBody is a request body that is copied to a file, so its bytes do not count toward the connection's memory limit.
type spooledBody struct {
	io.Reader
	conn *clientport.Conn // nil if unknown
}

func (s spooledBody) Read(p []byte) (int, error) {
	if s.conn != nil {
		s.conn.MessageDone()
	}
	return s.Reader.Read(p)
}
