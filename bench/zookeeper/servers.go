package zookeeper

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/bench/process"
	"github.com/conch-lock/conch/bench/system"
)

// servers is a running ZooKeeper ensemble.
type servers struct {
	processes []*process.Process
	endpoints []string
}

func (c *servers) Servers() []*process.Process { return slices.Clone(c.processes) }
func (c *servers) Endpoints() []string         { return slices.Clone(c.endpoints) }
func (c *servers) Close()                      { process.KillAll(c.processes) }

// Leader asks each server whether that server is the leader.
func (c *servers) Leader(ctx context.Context) (int, error) {
	var last error
	for i, endpoint := range c.endpoints {
		m, err := fetchMode(ctx, endpoint)
		if err != nil {
			last = err
		} else if m != "follower" {
			return i, nil
		}
	}
	return 0, fmt.Errorf("zookeeper: no server leads: %w", last)
}

func (c *servers) Restart(ctx context.Context, server int) error {
	p, err := c.processes[server].Again()
	if err != nil {
		return err
	}
	c.processes[server] = p
	return c.waitUntilServing(ctx)
}

// waitUntilServing waits until every server is a leader or a follower.
func (c *servers) waitUntilServing(ctx context.Context) error {
	err := system.Until(ctx, func(ctx context.Context) error {
		for i, endpoint := range c.endpoints {
			if !c.processes[i].Running() {
				return c.processes[i].Complaint("it does not serve")
			}
			if _, err := fetchMode(ctx, endpoint); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("zookeeper does not serve: %w", err)
	}
	return nil
}

// fetchMode returns "leader", "follower" or "standalone", from the server's response to srvr.
func fetchMode(ctx context.Context, endpoint string) (string, error) {
	var d net.Dialer
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	conn, err := d.DialContext(ctx, "tcp", endpoint)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	until, _ := ctx.Deadline()
	if err := conn.SetDeadline(until); err != nil {
		return "", err
	}
	if _, err := io.WriteString(conn, "srvr"); err != nil {
		return "", err
	}
	answer, err := io.ReadAll(io.LimitReader(conn, 4<<10))
	if err != nil {
		return "", err
	}
	for line := range strings.Lines(string(answer)) {
		if m, ok := strings.CutPrefix(strings.TrimSpace(line), "Mode: "); ok && (m == "leader" || m == "follower" || m == "standalone") {
			return m, nil
		}
	}
	return "", fmt.Errorf("zookeeper: %s neither leads nor follows: %q", endpoint, answer)
}
