package floor

import (
	"context"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"

	"github.com/conch-lock/conch/bench/process"
	"github.com/conch-lock/conch/bench/system"
)

// Echo responds to every request immediately, until the parent process kills this process.
func Echo(listen string) error {
	l, err := net.Listen("tcp", listen)
	if err != nil {
		return err
	}
	for {
		conn, err := l.Accept()
		if err != nil {
			return err
		}
		go func() { // The goroutine ends when the client disconnects.
			defer conn.Close()
			request := make([]byte, payloadBytes)
			for {
				if _, err := io.ReadFull(conn, request); err != nil {
					return
				}
				if _, err := conn.Write(request[:1]); err != nil {
					return
				}
			}
		}()
	}
}

// StartEcho starts a process that runs [Echo]. The command is q.Node with only the flag -listen.
func (q *Quorum) StartEcho(ctx context.Context, dir string) (system.Cluster, error) {
	addresses, err := process.Addresses(1)
	if err != nil {
		return nil, err
	}
	p, err := process.Start(process.Spec{
		Name: "echo", Path: q.Node[0], Log: filepath.Join(dir, "echo.log"), Args: append(slices.Clone(q.Node[1:]), "-listen", addresses[0]),
	})
	if err != nil {
		return nil, err
	}
	c := &servers{leader: addresses[0], processes: []*process.Process{p}}
	if err := system.Until(ctx, c.checkServing); err != nil {
		c.Close()
		return nil, fmt.Errorf("echo: %w", err)
	}
	return c, nil
}
