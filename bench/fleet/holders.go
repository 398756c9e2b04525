//go:build linux

package main

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/bench/system"
)

const (
	ttl               = 10 * time.Second
	keepAliveInterval = ttl / 3 // of both systems
	// maxGoStarts and maxProgramStarts limit how many clients start in one keep-alive interval. A new client in a cold JVM, or with its
	// own TLS context in Node, needs so much CPU time that a faster start would starve the earlier clients in its process.
	maxGoStarts      = 1000
	maxProgramStarts = 125
)

// holder is a client that holds one lock, or a standby that waits for another holder's lock.
type holder struct {
	lost        <-chan struct{} // for a standby, closed when its wait ends
	disconnect  func()          // nil if the client was not created
	connections atomic.Int64    // the TCP connections that the client has opened
}

func (h *holder) dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err == nil {
		h.connections.Add(1)
	}
	return conn, err
}

// standBy starts to wait for a lock. The wait ends only if the standby fails, or if the lock's holder has lost the lock.
func (h *holder) standBy(s service, endpoints []string, lock string) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	var disconnect func()
	go func() {
		defer close(ended)
		_, disconnect, _ = s.hold(ctx, endpoints, lock, h.dial)
	}()
	h.lost, h.disconnect = ended, func() {
		cancel()
		<-ended
		if disconnect != nil {
			disconnect()
		}
	}
}

// fleet is the clients of a trial.
type fleet []holder

// connect has each client acquire its lock. With standbys, the second half of the fleet waits for the locks of the first half.
func (f fleet) connect(ctx context.Context, s service, endpoints []string, withStandbys bool) error {
	holders, maxStarts := f, maxGoStarts
	if _, ok := s.(*programService); ok {
		maxStarts = maxProgramStarts
	}
	if withStandbys {
		holders = f[:(len(f)+1)/2]
	}
	err := holders.startEvenly(ctx, maxStarts, func(ctx context.Context, h *holder, lock string) (err error) {
		ctx, cancel := context.WithTimeout(ctx, healthTimeout)
		defer cancel()
		h.lost, h.disconnect, err = s.hold(ctx, endpoints, lock, h.dial)
		return err
	})
	if err != nil || len(holders) == len(f) {
		return err
	}
	return f[len(holders):].startEvenly(ctx, maxStarts, func(_ context.Context, h *holder, lock string) error {
		h.standBy(s, endpoints, lock)
		return nil
	})
}

// startEvenly starts the clients over whole keep-alive intervals, which spreads their keep-alives.
func (f fleet) startEvenly(ctx context.Context, maxStarts int, start func(ctx context.Context, h *holder, lock string) error) error {
	intervals := (len(f) + maxStarts - 1) / maxStarts
	began, gap := time.Now(), time.Duration(intervals)*keepAliveInterval/time.Duration(len(f))
	return system.Parallel(ctx, len(f), 64, func(ctx context.Context, i int) error {
		if err := sleep(ctx, time.Until(began.Add(time.Duration(i)*gap))); err != nil {
			return err
		}
		return start(ctx, &f[i], fmt.Sprint("fleet/", i))
	})
}

func (f fleet) countLost() (lost int) {
	for i := range f {
		select {
		case <-f[i].lost:
			lost++
		default:
		}
	}
	return lost
}

// takeConnections returns the mean and the maximum of the connections that a client has opened since the previous call.
func (f fleet) takeConnections() (mean float64, most int) {
	total := 0
	for i := range f {
		opened := int(f[i].connections.Swap(0))
		total, most = total+opened, max(most, opened)
	}
	return float64(total) / float64(len(f)), most
}

func (f fleet) close() {
	var closing sync.WaitGroup
	for i := range f {
		if f[i].disconnect != nil {
			closing.Go(f[i].disconnect)
		}
	}
	closing.Wait()
}
