//go:build linux

package child

import (
	"os"
	"reflect"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// socketPair returns a pair of sockets of the kind that connects conch and the guard process.
func socketPair(t *testing.T) (ours, theirs *os.File) {
	t.Helper()
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	ours, theirs = os.NewFile(uintptr(pair[0]), "ours"), os.NewFile(uintptr(pair[1]), "theirs")
	t.Cleanup(func() {
		ours.Close()
		theirs.Close()
	})
	return ours, theirs
}

// currentDeadline returns the current time as a deadline, so that a message has a realistic length.
func currentDeadline(t *testing.T) int64 {
	t.Helper()
	at, err := boottime()
	if err != nil {
		t.Fatal(err)
	}
	return at
}

// fillOutbox sends deadlines until the socket is full, and returns the number of deadlines that fit.
func fillOutbox(t *testing.T, b *outbox) (fit int) {
	t.Helper()
	for at := currentDeadline(t); !b.hasPending(); at++ {
		b.send(order{Deadline: at})
		fit++
	}
	return fit - 1
}

// readOrdersUntilStop reads orders from the socket until a stop order arrives.
func readOrdersUntilStop(t *testing.T, b *outbox, socket *os.File) (all []order) {
	t.Helper()
	orders := decodeMessages[order](socket)
	end := time.After(waitTimeout)
	for {
		var again <-chan time.Time
		if b.hasPending() {
			again = time.After(time.Millisecond)
		}
		select {
		case o, ok := <-orders:
			if !ok {
				t.Fatalf("the stream to the supervisor ended or is garbled after %d messages, want a stop message", len(all))
			}
			all = append(all, o)
			if o.Stop != 0 {
				return all
			}
		case <-again:
			b.flush()
		case <-end:
			t.Fatalf("received %d messages within %v, want a stop message among them", len(all), waitTimeout)
		}
	}
}

// TestQueueToSupervisorDropsOnlySupersededMessages checks that the queue for a guard that does not read is bounded, and that only
// superseded orders are dropped.
func TestQueueToSupervisorDropsOnlySupersededMessages(t *testing.T) {
	ours, theirs := socketPair(t)
	b := &outbox{socket: ours}
	fit := fillOutbox(t, b)
	for i := range 1000 {
		b.send(order{Deadline: int64(i + 1)})
		b.send(order{Signal: int(unix.SIGTSTP)})
		b.send(order{Signal: int(unix.SIGCONT)})
		b.send(order{Signal: int(unix.SIGTERM)})
	}
	b.send(order{Signal: int(unix.SIGTSTP)})
	if len(b.queue) != 4 {
		t.Errorf("%d messages are queued for the supervisor, want 4: %+v", len(b.queue), b.queue)
	}
	b.send(order{Stop: 1})
	all := readOrdersUntilStop(t, b, theirs)
	want := []order{ // These orders follow those in the socket buffer and the order that was being written.
		{Deadline: 1000},
		{Signal: int(unix.SIGCONT)}, {Signal: int(unix.SIGTERM)}, {Signal: int(unix.SIGTSTP)},
		{Stop: 1},
	}
	if got := all[min(fit+1, len(all)):]; !reflect.DeepEqual(got, want) {
		t.Errorf("the messages after the first %d are %+v, want %+v", fit+1, got, want)
	}
}

// TestQueueToSupervisorFinishesPartialWrite checks that an order that only partly fits into the socket buffer is completed later.
func TestQueueToSupervisorFinishesPartialWrite(t *testing.T) {
	ours, theirs := socketPair(t)
	conn, err := ours.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	if broken := conn.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUF, 16<<10)
	}); broken != nil || err != nil {
		t.Fatalf("setting the send buffer size: Control = %v, SetsockoptInt = %v, want no errors", broken, err)
	}
	b := &outbox{socket: ours}
	path := make([]byte, 256<<10) // more than the socket holds
	b.send(order{Start: &startConfig{Path: path}})
	if !b.hasPending() {
		t.Fatal("the whole start message fit into the socket buffer, want a partial write")
	}
	b.send(order{Signal: int(unix.SIGINT)})
	b.send(order{Stop: 1})
	all := readOrdersUntilStop(t, b, theirs)
	if len(all) != 3 {
		t.Fatalf("the supervisor's socket received %d messages, want 3 (start, signal and stop)", len(all))
	}
	if all[0].Start == nil {
		t.Fatalf("the first message is %+v, want a start message", all[0])
	}
	if got := len(all[0].Start.Path); got != len(path) {
		t.Errorf("the path in the start message has %d bytes, want %d", got, len(path))
	}
	if all[1].Signal != int(unix.SIGINT) {
		t.Errorf("the second message has signal %d, want %d (SIGINT)", all[1].Signal, unix.SIGINT)
	}
}

// TestSuspendedSupervisorWithFullSocketIsKilledOnLockLoss checks that conch kills a guard that was stopped so long before the lock was
// lost that its unread orders exceed the socket buffer.
func TestSuspendedSupervisorWithFullSocketIsKilledOnLockLoss(t *testing.T) {
	ours, _ := socketPair(t)
	fit := fillOutbox(t, &outbox{socket: ours})

	c := startConch(t, `echo $$ >> pids; exec sleep 1000`,
		"CHILD_KILL_AFTER=10ms", "CHILD_ROLLING=1m", "CHILD_EVERY=1ms", "CHILD_ASKED=asked")
	pids := c.waitForPIDs(1)
	guard := c.guardPID()
	t.Cleanup(func() {
		if t.Failed() { // After a failure the guard still exists, and must be resumed to notice that conch has exited.
			_ = unix.Kill(guard, unix.SIGCONT)
		}
	})
	if err := unix.Kill(guard, unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	c.waitUntil("the supervisor process is suspended", func() bool { return processState(guard) == "T" })
	before := len(c.readFile("asked"))
	c.waitUntil("conch has queried twice as many deadlines as the socket holds", func() bool {
		return len(c.readFile("asked")) > before+2*fit
	})
	c.loseLock()
	if _, result := c.waitForExit(); result != "code=137 lost=true killed=true guard-died=true left=0" {
		t.Errorf("the result is %q, want code=137 lost=true killed=true guard-died=true left=0", result)
	}
	c.waitUntilDead(pids...)
}

// TestSignalDoesNotRestartSupervisorKillTimer checks that a further signal to conch does not restart the timer that kills an
// unresponsive guard.
func TestSignalDoesNotRestartSupervisorKillTimer(t *testing.T) {
	ours, _ := socketPair(t)
	r := &runner{spec: Spec{Deadline: func() time.Time { return time.Now().Add(-time.Second) }}, orders: outbox{socket: ours}}
	r.handleLockLost()
	hang := r.killGuardTimer
	r.forwardSignal(unix.SIGTERM)
	if r.killGuardTimer != hang {
		t.Error("SIGTERM after the lock loss restarted the timer that kills the supervisor process, want the timer unchanged")
	}
}

// TestStopMessageReachesSupervisorOnceFullSocketDrains checks that the guard eventually receives orders that did not fit into the socket
// buffer, even if no deadline updates follow.
func TestStopMessageReachesSupervisorOnceFullSocketDrains(t *testing.T) {
	ours, theirs := socketPair(t)
	r := &runner{spec: Spec{KillAfter: waitTimeout}, orders: outbox{socket: ours}}
	fillOutbox(t, &r.orders)
	r.handleLockLost()
	notices, ended := make(chan guardMessage), make(chan error)
	go func() { ended <- r.loop(notices) }()
	orders := decodeMessages[order](theirs)
	end := time.After(waitTimeout)
	for stop := false; !stop; {
		select {
		case o := <-orders:
			stop = o.Stop != 0
		case <-end:
			t.Fatalf("the stop message did not reach the supervisor's socket within %v", waitTimeout)
		}
	}
	notices <- guardMessage{Finished: &exitReport{}}
	if err := <-ended; err != nil || !r.result.Lost {
		t.Errorf("the loop ended with the error %v and Lost=%t, want no error and Lost=true", err, r.result.Lost)
	}
}
