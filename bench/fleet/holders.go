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
	// maxStartsPerInterval limits how many clients start in one keep-alive interval.
	maxStartsPerInterval = 1000
)

// holder is a client that holds one lock.
type holder struct {
	lost        <-chan struct{}
	disconnect  func()       // nil if the client was not created
	connections atomic.Int64 // the TCP connections that the client has opened
}

func (h *holder) dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err == nil {
		h.connections.Add(1)
	}
	return conn, err
}

// fleet is the clients of a trial.
type fleet []holder

// connect has each client acquire its lock. The clients start evenly over whole keep-alive intervals, which spreads their keep-alives.
func (f fleet) connect(ctx context.Context, s service, endpoints []string) error {
	intervals := (len(f) + maxStartsPerInterval - 1) / maxStartsPerInterval
	began, gap := time.Now(), time.Duration(intervals)*keepAliveInterval/time.Duration(len(f))
	return system.Parallel(ctx, len(f), 64, func(ctx context.Context, i int) (err error) {
		if err := sleep(ctx, time.Until(began.Add(time.Duration(i)*gap))); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, healthTimeout)
		defer cancel()
		f[i].lost, f[i].disconnect, err = s.hold(ctx, endpoints, fmt.Sprint("fleet/", i), f[i].dial)
		return err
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
