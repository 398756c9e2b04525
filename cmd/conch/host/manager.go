package host

import (
	"context"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"time"
)

const (
	// startExtension is how much longer a service manager is asked to wait for a node
	// that loads its state, or waits for others. It is asked again in time.
	startExtension = 30 * time.Second
	managerEvery   = 10 * time.Second
	// explainEvery is how often the manager is told what a node waits for.
	explainEvery = time.Second
	// alonePatience is after how long a node that finds no leader counts as started.
	alonePatience = 5 * time.Second
)

// manager is the service manager that started the process, if it wants to hear how the
// process is: systemd, for a unit with Type=notify. Its zero value is none.
type manager struct {
	conn     net.Conn
	watchdog time.Duration // the interval at which a sign of life is due; 0: none is
}

// FindManager connects to the service manager that the environment names, if it names one: systemd in NOTIFY_SOCKET, and
// a StatefulSet of Kubernetes in CONCH_STATEFULSET.
func (h *Host) FindManager(getenv func(string) (string, bool)) error {
	h.set = findStatefulSet(getenv, os.DirFS("/"))
	address, _ := getenv("NOTIFY_SOCKET")
	if !strings.HasPrefix(address, "/") && !strings.HasPrefix(address, "@") {
		return nil
	}
	conn, err := net.Dial("unixgram", address)
	if err != nil {
		return fmt.Errorf("cannot notify the service manager (NOTIFY_SOCKET): %w", err)
	}
	h.manager = manager{conn: conn}
	micros, _ := getenv("WATCHDOG_USEC")
	if pid, _ := getenv("WATCHDOG_PID"); pid == "" || pid == strconv.Itoa(os.Getpid()) {
		n, _ := strconv.ParseInt(micros, 10, 64) // without a number there is no watchdog
		h.manager.watchdog = time.Duration(n) * time.Microsecond
	}
	return nil
}

// tell sends a state such as READY=1. A manager that is gone needs none.
func (m manager) tell(lines ...string) {
	if m.conn != nil {
		_ = m.conn.SetWriteDeadline(time.Now().Add(time.Second))
		_, _ = m.conn.Write([]byte(strings.Join(lines, "\n")))
	}
}

// wait asks the manager for more time to start.
func (m manager) wait() {
	m.tell(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", startExtension.Microseconds()))
}

// starting asks for time while f runs.
func (m manager) starting(f func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	for {
		select {
		case <-time.After(managerEvery):
			m.wait()
		case <-done:
			return
		}
	}
}

// follow tells the manager that the node is alive, until ctx ends. The node's loop has
// to turn for each sign of life, so the manager notices one that hangs.
func (m manager) follow(ctx context.Context, n Node) {
	if m.conn == nil {
		return
	}
	every := managerEvery
	if m.watchdog > 0 {
		every = min(every, m.watchdog/3)
	}
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		turn, cancel := context.WithTimeout(ctx, every)
		err := n.CheckAlive(turn)
		cancel()
		if err == nil && m.watchdog > 0 {
			m.tell("WATCHDOG=1")
		}
		if err == nil && !isReady(n) {
			m.wait()
		}
	}
}

// explain tells the manager in words how the node is, until ctx ends. A node that waits for others counts as started after a
// moment: so the first machine of a cluster does not keep `systemctl enable --now` waiting for the second one.
func (m manager) explain(ctx context.Context, n Node) {
	if m.conn == nil {
		return
	}
	ticker := time.NewTicker(explainEvery)
	defer ticker.Stop()
	started := false
	for begun, said := time.Now(), serving(n); ; {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		attempt, cancel := context.WithTimeout(ctx, explainEvery)
		err := n.CheckReady(attempt)
		cancel()
		if ctx.Err() != nil {
			return
		}
		state := serving(n)
		if err != nil {
			state = strings.Join(strings.Fields(err.Error()), " ")
		}
		var lines []string
		if state != said {
			said, lines = state, append(lines, "STATUS="+state)
		}
		if !started && !isReady(n) && n.Leader() == "" && time.Since(begun) >= alonePatience {
			started, lines = true, append(lines, "READY=1")
		}
		if len(lines) > 0 {
			m.tell(lines...)
		}
	}
}

// serving is the state of a node that is at work.
func serving(n Node) string { return "serving clients at " + n.ClientAddress() }
