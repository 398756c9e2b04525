package etcd

import (
	"context"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conch-lock/conch/bench/process"
	"github.com/conch-lock/conch/bench/system"
)

// servers is a running etcd cluster.
type servers struct {
	processes []*process.Process
	endpoints []string
}

func (c *servers) Servers() []*process.Process { return slices.Clone(c.processes) }
func (c *servers) Endpoints() []string         { return slices.Clone(c.endpoints) }
func (c *servers) Close()                      { process.KillAll(c.processes) }

// Leader asks each member whether that member is the leader.
func (c *servers) Leader(ctx context.Context) (int, error) {
	var last error
	for i, endpoint := range c.endpoints {
		s, err := fetchStatus(ctx, endpoint)
		if err != nil {
			last = err
		} else if s.Leader == s.Header.MemberId {
			return i, nil
		}
	}
	return 0, fmt.Errorf("etcd: no member leads: %w", last)
}

// MoveLeader implements [system.LeaderMover].
func (c *servers) MoveLeader(ctx context.Context, server int) error {
	successor, err := fetchStatus(ctx, c.endpoints[server])
	if err != nil {
		return err
	}
	leader, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	client, err := newClient(c.endpoints[leader : leader+1]) // Only the leader accepts the request.
	if err != nil {
		return err
	}
	defer client.Close()
	_, err = client.MoveLeader(ctx, successor.Header.MemberId)
	return err
}

// Term implements [system.TermReporter].
func (c *servers) Term(ctx context.Context) (term uint64, err error) {
	for i, endpoint := range c.endpoints {
		if !c.processes[i].Running() {
			continue
		}
		s, err := fetchStatus(ctx, endpoint)
		if err != nil {
			return 0, err
		}
		term = max(term, s.RaftTerm)
	}
	return term, nil
}

func (c *servers) Restart(ctx context.Context, server int) error {
	p, err := c.processes[server].Again()
	if err != nil {
		return err
	}
	c.processes[server] = p
	return c.waitUntilServing(ctx)
}

// waitUntilServing waits until every member knows the leader.
func (c *servers) waitUntilServing(ctx context.Context) error {
	err := system.Until(ctx, func(ctx context.Context) error {
		for i, endpoint := range c.endpoints {
			if !c.processes[i].Running() {
				return c.processes[i].Complaint("it does not serve")
			}
			s, err := fetchStatus(ctx, endpoint)
			if err != nil {
				return err
			}
			if s.Leader == 0 {
				return fmt.Errorf("etcd: %s knows no leader", endpoint)
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("etcd does not serve: %w", err)
	}
	return nil
}

func fetchStatus(ctx context.Context, endpoint string) (*clientv3.StatusResponse, error) {
	client, err := newClient([]string{endpoint})
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	return client.Status(ctx, endpoint)
}
