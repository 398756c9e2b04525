package outcomes

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"time"
)

const (
	unitTime         = time.Second
	lateFailureDelay = 20 * time.Second
	workError        = "the volume is not mounted"
)

// A resource is the server that a row's work uses. It counts progress, and makes the work of faulty machines fail, hang or crash.
//
// Each run of the work opens a connection, and sends the line "work MACHINE SHARD" for each unit. The response is "more", "done"
// (the job has succeeded), "hang" (wait until Conch stops the work), or an error with which the work must fail. A health check sends
// "check MACHINE 0", and gets "done" or an error.
type resource struct {
	row      row
	recorder *recorder
	address  string

	mu         sync.Mutex
	isBroken   bool  // the row's fault is on
	faulty     []int // the machines with the fault; if empty, the next machine that works gets the fault
	failedOnce [machineCount]bool
	processes  [machineCount]*os.Process // the latest process of each machine
}

func (s *resource) setProcess(machine int, p *os.Process) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.processes[machine] = p
}

func (s *resource) killProcess(machine int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.processes[machine].Kill() // Another shard may have killed the process already.
}

// startResource starts a resource that stops with the test, after the machines have closed their connections.
func startResource(t *testing.T, r row, events *recorder) *resource {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	s := &resource{row: r, recorder: events, address: listener.Addr().String()}
	var running sync.WaitGroup
	running.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { s.serve(conn) })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		running.Wait()
	})
	return s
}

func (s *resource) startFault(machines []int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isBroken, s.faulty = true, machines
}

// endFault returns the machines that had the fault.
func (s *resource) endFault() []int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isBroken = false
	return s.faulty
}

// nextFault returns the fault that applies to a machine's next request.
func (s *resource) nextFault(machine int) fault {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isBroken {
		return noFault
	}
	if len(s.faulty) == 0 {
		s.faulty = []int{machine}
	}
	if !slices.Contains(s.faulty, machine) {
		return noFault
	}
	if s.row.fault == logBlocked && !s.failedOnce[machine] && (!s.row.isJob() || s.row.attempts > 0) {
		s.failedOnce[machine] = true // Healthy work would give Conch nothing to log.
		return failsAtOnce
	}
	return s.row.fault
}

func (s *resource) serve(conn net.Conn) {
	defer conn.Close()
	requests := bufio.NewReader(conn)
	var stalled time.Duration
	for {
		var verb string
		var machine, shard int
		if _, err := fmt.Fscanln(requests, &verb, &machine, &shard); err != nil {
			return
		}
		record := func(kind eventKind) { s.recorder.add(event{kind: kind, machine: machine, shard: shard}) }
		switch f := s.nextFault(machine); {
		case verb == "check" && f == hangs:
			fmt.Fprintln(conn, workError)
		case verb == "check":
			fmt.Fprintln(conn, "done")
		case f == hangs:
			fmt.Fprintln(conn, "hang")
			_, _ = io.Copy(io.Discard, requests)
			record(failed)
		case f == crashes:
			record(failed)
			s.killProcess(machine)
			_, _ = io.Copy(io.Discard, requests)
		case f == failsLate && stalled < lateFailureDelay:
			time.Sleep(unitTime)
			stalled += unitTime
			fmt.Fprintln(conn, "more")
		case f == failsLate, f == failsAtOnce:
			record(failed)
			fmt.Fprintln(conn, workError)
		case s.row.isJob():
			record(progressed)
			fmt.Fprintln(conn, "done")
		default:
			record(progressed)
			time.Sleep(unitTime)
			fmt.Fprintln(conn, "more")
		}
	}
}
