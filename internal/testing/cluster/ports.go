package cluster

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// The ports that nodes get. The system hands out higher ones to outgoing
// connections, and one of those could take the port of a node that is down.
const (
	firstPort = 18000
	lastPort  = 31999
)

// reserved maps each TCP port that FreePorts returned to its reservation: a bound UDP socket, whose port is lower by the size
// of the range. It keeps other processes from choosing the port of a node that is stopped or not started yet.
var reserved sync.Map // from port to net.PacketConn

// FreePorts returns unused TCP ports of 127.0.0.1. They are reserved against other callers until this process exits.
func FreePorts(count int) ([]int, error) {
	var out []int
	var last error
	for range 50 * count {
		port := firstPort + rand.IntN(lastPort-firstPort+1)
		if last = reserve(port); last != nil {
			continue
		}
		if out = append(out, port); len(out) == count {
			return out, nil
		}
	}
	release(out)
	return nil, errors.Join(fmt.Errorf("found %d of %d free ports from %d to %d", len(out), count, firstPort, lastPort), last)
}

func reserve(port int) error {
	token, err := net.ListenPacket("udp", fmt.Sprintf("127.0.0.1:%d", port-(lastPort-firstPort+1)))
	if err != nil {
		return err
	}
	defer noForks()() // a child would keep the listener open until its program starts
	l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return errors.Join(err, token.Close())
	}
	reserved.Store(port, token)
	return l.Close()
}

// release ends the reservations of ports.
func release(ports []int) {
	for _, port := range ports {
		if token, ok := reserved.LoadAndDelete(port); ok {
			_ = token.(net.PacketConn).Close()
		}
	}
}
