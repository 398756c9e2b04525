package main

import (
	"io"
	"net"
	"sync"
)

// proxy is a TCP proxy between clients and one node. After a cut, its connections stay open but carry no data, as if a cable had
// been pulled.
type proxy struct {
	listener net.Listener
	target   string // the node's address; set before clients connect

	mu         sync.Mutex
	cut        bool
	closed     bool
	conns      []net.Conn
	goroutines sync.WaitGroup
}

func newProxy() (*proxy, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	return &proxy{listener: l}, err
}

func (r *proxy) address() string { return r.listener.Addr().String() }

// start forwards connections to the given address until the proxy is closed.
func (r *proxy) start(to string) {
	r.target = to
	r.goroutines.Go(func() {
		for {
			client, err := r.listener.Accept()
			if err != nil {
				return
			}
			node, err := net.Dial("tcp", r.target)
			if err != nil {
				client.Close()
				continue
			}
			if !r.trackConns(client, node) {
				return
			}
			r.goroutines.Go(func() { r.forwardData(client, node) })
			r.goroutines.Go(func() { r.forwardData(node, client) })
		}
	})
}

// trackConns registers connections to be closed with the proxy. If the proxy is already closed, trackConns closes the connections and
// returns false.
func (r *proxy) trackConns(conns ...net.Conn) (ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		for _, c := range conns {
			c.Close()
		}
		return false
	}
	r.conns = append(r.conns, conns...)
	return true
}

// forwardData copies data in one direction until the connection ends or the network is cut.
func (r *proxy) forwardData(from, to net.Conn) {
	buffer := make([]byte, 32<<10)
	for {
		n, err := from.Read(buffer)
		if r.isCut() {
			_, _ = io.Copy(io.Discard, from)
			return
		}
		if _, failed := to.Write(buffer[:n]); err != nil || failed != nil {
			from.Close()
			to.Close()
			return
		}
	}
}

func (r *proxy) isCut() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.cut
}

// cutNetwork cuts the network permanently.
func (r *proxy) cutNetwork() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cut = true
}

func (r *proxy) close() {
	r.listener.Close()
	r.mu.Lock()
	r.closed = true
	for _, c := range r.conns {
		c.Close()
	}
	r.mu.Unlock()
	r.goroutines.Wait()
}
