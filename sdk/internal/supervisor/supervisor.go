// Package supervisor tells conch supervise which sessions to end if this process dies. It never blocks and reports no errors,
// because a session that the supervisor has not heard of just expires. docs/wire-protocol.md describes the lines.
package supervisor

import (
	"fmt"
	"os"
	"sync"
)

// maxUnsentBytes limits the lines that wait for a supervisor that does not read. Further lines are dropped.
const maxUnsentBytes = 1 << 20

// Conn is a connection to a supervisor. It is safe for concurrent use. A nil Conn does nothing.
type Conn struct {
	mu     sync.Mutex
	socket *socket // nil once the supervisor is gone
	unsent []byte
}

// OfProcess returns the connection that all clients of this process share, or nil without a supervisor. The first call connects.
var OfProcess = sync.OnceValue(func() *Conn { return Connect(os.Getenv("CONCH_SUPERVISOR")) })

// Connect returns a connection to the Unix socket at path, or nil if no supervisor listens there.
func Connect(path string) *Conn {
	if path == "" {
		return nil
	}
	s, err := dial(path)
	if err != nil {
		return nil
	}
	return &Conn{socket: s}
}

// Add lists a session. Call it before the program can see a grant of that session.
func (c *Conn) Add(session uint64, nonce []byte) {
	if c != nil {
		c.send(fmt.Appendf(nil, "+%d %x\n", session, nonce))
	}
}

// Remove takes a session off the list.
func (c *Conn) Remove(session uint64) {
	if c != nil {
		c.send(fmt.Appendf(nil, "-%d\n", session))
	}
}

// Flush tries again to send the lines that did not fit into the socket's buffer.
func (c *Conn) Flush() {
	if c != nil {
		c.send(nil)
	}
}

func (c *Conn) send(line []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.socket == nil {
		return
	}
	if len(c.unsent) < maxUnsentBytes {
		c.unsent = append(c.unsent, line...)
	}
	if len(c.unsent) == 0 {
		return
	}
	n, err := c.socket.tryWrite(c.unsent)
	if err != nil {
		c.socket.close()
		c.socket, c.unsent = nil, nil
		return
	}
	c.unsent = c.unsent[n:]
}
