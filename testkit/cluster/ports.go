package cluster

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// The range of ports for nodes. The kernel assigns higher ports to outgoing connections, which could otherwise take the
// port of a node that is down.
const (
	firstPort = 18000
	lastPort  = 31999
)

// reservedPorts maps each TCP port that FreePorts returned to its reservation: a bound UDP socket, whose port is lower by
// the size of the range. The reservation keeps other processes from choosing the port of a node that is stopped or not
// started yet.
var reservedPorts sync.Map // from port to net.PacketConn

// FreePorts returns unused TCP ports of 127.0.0.1. The ports are reserved against other callers until this process exits.
func FreePorts(count int) ([]int, error) {
	var out []int
	var last error
	for range 50 * count {
		port := firstPort + rand.IntN(lastPort-firstPort+1)
		last = reservePort(port)
		if last != nil {
			continue
		}
		out = append(out, port)
		if len(out) == count {
			return out, nil
		}
	}
	releasePorts(out)
	return nil, errors.Join(fmt.Errorf("found %d of %d free ports from %d to %d", len(out), count, firstPort, lastPort), last)
}

func reservePort(port int) error {
	token, err := net.ListenPacket("udp", fmt.Sprintf("127.0.0.1:%d", port-(lastPort-firstPort+1)))
	if err != nil {
		return err
	}
	defer noForks()() // A forked child would keep the listener open until the child's exec.
	l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return errors.Join(err, token.Close())
	}
	reservedPorts.Store(port, token)
	return l.Close()
}

// releasePorts ends the reservations of ports.
func releasePorts(ports []int) {
	for _, port := range ports {
		if token, ok := reservedPorts.LoadAndDelete(port); ok {
			_ = token.(net.PacketConn).Close()
		}
	}
}
