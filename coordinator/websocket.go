package coordinator

import (
	"context"
	"io"
	"net/http"
	"slices"

	"github.com/coder/websocket"

	"github.com/conch-lock/conch/coordinator/internal/authn"
)

// maxWebSocketFrameBytes is the largest frame that the node sends. Some proxies reject larger frames.
const maxWebSocketFrameBytes = 32 << 10

// serveWebSocket serves DRPC inside a WebSocket, for clients behind an HTTP proxy. The connection then has the limits and the
// authentication of any other DRPC connection. Every browser is rejected, because CORS does not apply to a WebSocket.
func (cs *cellRegistry) serveWebSocket(w http.ResponseWriter, r *http.Request) {
	if _, fromBrowser := r.Header["Origin"]; fromBrowser {
		http.Error(w, "browser request rejected: /stream is for client libraries; use the HTTP API", http.StatusForbidden)
		return
	}
	if r.Header.Get("Upgrade") == "" {
		w.Header().Set("Upgrade", "websocket")
		http.Error(w, "/stream needs a WebSocket: a proxy must pass on the headers Upgrade and Connection", http.StatusUpgradeRequired)
		return
	}
	socket, err := websocket.Accept(w, r, nil)
	if err != nil {
		return // Accept has sent the error response
	}
	conn, headers := authn.ConnFrom(r.Context()), r.Header
	conn.ServeUpgraded(func(ctx context.Context) {
		defer func() { _ = socket.CloseNow() }()
		// The deadlines of conn and its Close end all reads and writes, so they need no context.
		messages := websocket.NetConn(context.Background(), socket, websocket.MessageBinary)
		cs.serveCalls(ctx, conn, messages, frameWriter{messages}, func() map[string][]string { return headers })
	})
}

// frameWriter divides a write into WebSocket messages of at most maxWebSocketFrameBytes.
type frameWriter struct{ messages io.Writer }

func (w frameWriter) Write(p []byte) (written int, err error) {
	for frame := range slices.Chunk(p, maxWebSocketFrameBytes) {
		if _, err := w.messages.Write(frame); err != nil {
			return written, err
		}
		written += len(frame)
	}
	return written, nil
}
