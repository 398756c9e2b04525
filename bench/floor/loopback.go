package floor

import (
	"io"
	"net"
	"time"
)

// Loopback repeatedly sends 64 bytes over a loopback connection and back, and returns the sorted round-trip times.
func Loopback(length time.Duration) ([]time.Duration, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	defer l.Close()
	echoed := make(chan struct{})
	go func() { // The goroutine ends when the connection is closed.
		defer close(echoed)
		conn, err := l.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		buf := make([]byte, 64)
		for {
			if _, err := io.ReadFull(conn, buf); err != nil {
				return
			}
			if _, err := conn.Write(buf); err != nil {
				return
			}
		}
	}()
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		return nil, err
	}
	defer func() {
		conn.Close()
		<-echoed
	}()
	buf := make([]byte, 64)
	return timeRepeatedly(length, func() error {
		if _, err := conn.Write(buf); err != nil {
			return err
		}
		_, err := io.ReadFull(conn, buf)
		return err
	})
}
