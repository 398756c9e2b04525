package redis

import (
	"sync/atomic"

	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/frontend"
)

// maxClosingSessions limits how many sessions a node closes in the background at once. Commands wait when the limit is reached.
const maxClosingSessions = 256

// server holds the state that all Redis connections on one node share.
type server struct {
	local             *coordinator.Local
	cell              string
	commands          commandTable
	scripts           *scriptCache
	keyLocks          frontend.KeyMutex
	lifecycle         *frontend.Lifecycle
	sessionCloseSlots chan struct{} // semaphore with one element for each session that is being closed
	lastConnID        atomic.Int64
	unreadBytes       atomic.Int64 // replies that wait for their clients
}

// Frontend returns the frontend for [coordinator.Config.Frontends]. Its clients see the named cell.
func Frontend(cell string) func(*coordinator.Local) coordinator.Frontend {
	return func(local *coordinator.Local) coordinator.Frontend { return newServer(local, cell).registration() }
}

func newServer(local *coordinator.Local, cell string) *server {
	return &server{
		local: local.In(cell), cell: cell, commands: newCommandTable(), scripts: newScriptCache(),
		lifecycle: frontend.NewLifecycle(), sessionCloseSlots: make(chan struct{}, maxClosingSessions),
	}
}

// registration returns the value that tells the client listener which connections to pass to this server.
func (f *server) registration() coordinator.Frontend {
	return f.lifecycle.Frontend(coordinator.Frontend{
		Begins:    func(first byte) bool { return first == '*' },
		Words:     []string{"PING", "AUTH", "HELLO", "INFO", "ROLE", "ECHO", "SELECT", "QUIT"}, // health checks send them inline
		ServeConn: f.lifecycle.ServeConn(f.serveConn),
	})
}

// serveConn serves a client connection until it closes.
func (f *server) serveConn(conn *clientport.Conn) {
	c := &connection{
		server: f, conn: conn, id: f.lastConnID.Add(1), protocol: 2,
		replies: newReplyQueue(conn, &f.unreadBytes),
		client:  frontend.Client{Local: f.local, Cell: f.cell, Who: coordinator.Caller{Address: conn.RemoteAddr(), Conn: conn}},
	}
	c.setCredential(f.lifecycle.Stopping(), "")
	defer c.closingSessions.Wait()
	c.serve()
}
