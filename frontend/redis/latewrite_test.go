//go:build unix

package redis

import (
	"net"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/frontend/frontendtest"
)

// TestQueuedWriteIsDroppedIfItsClientDisconnects checks that a DEL is dropped if its client gives up while the DEL waits for another
// connection's write to the same key.
func TestQueuedWriteIsDroppedIfItsClientDisconnects(t *testing.T) {
	t.Parallel()
	var f *server
	n := frontendtest.Start(t, func(local *coordinator.Local) coordinator.Frontend {
		f = newServer(local, "default")
		return f.registration()
	})
	c := dialRedis(t, n)
	c.Expect("SET job holder → +OK")
	unlock, _ := f.keyLocks.Lock(t.Context(), cellKey(0, "job"))
	if _, err := c.Write(encodeCommands([][]string{{"DEL", "job"}})); err != nil {
		t.Fatal(err)
	}
	<-time.After(2 * time.Second) // the client's timeout
	if err := c.Conn.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	unlock()
	if reply := c.Reply(); n.Value("redis/job") != "holder" {
		t.Errorf("the key has the value %q after a DEL whose client disconnected (reply %s), want the unchanged \"holder\"",
			n.Value("redis/job"), reply)
	}
}
