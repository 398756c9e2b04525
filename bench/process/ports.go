package process

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
)

// The range of ports for servers. The kernel assigns higher ports to outgoing connections, which could otherwise take the
// port of a server that is down.
const (
	firstPort = 18000
	lastPort  = 31999
)

// Addresses returns unused host:port addresses on loopback. If another process takes an address first, the server fails to
// start.
func Addresses(count int) ([]string, error) {
	var out []string
	var last error
	for range 50 * count {
		address := fmt.Sprintf("127.0.0.1:%d", firstPort+rand.IntN(lastPort-firstPort+1))
		l, err := net.Listen("tcp", address)
		if err != nil {
			last = err
			continue
		}
		defer l.Close() // The listeners stay open until the end, so that no port is returned twice.
		out = append(out, address)
		if len(out) == count {
			return out, nil
		}
	}
	return nil, errors.Join(fmt.Errorf("found %d of %d free ports from %d to %d", len(out), count, firstPort, lastPort), last)
}
