// Package memory is a fake, in-process coordination service for testing the benchmark itself. Its server processes only sleep.
// Killing or stopping the first server makes the service unavailable for a fixed time, which imitates a leader election.
package memory

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/conch-lock/conch/bench/process"
	"github.com/conch-lock/conch/bench/system"
)

// Election is how long the service is unavailable after its leader was killed.
const Election = 30 * time.Millisecond

// errNoLeader is returned while the service has no leader.
var errNoLeader = errors.New("memory: no server leads")

// System is the in-memory service. The zero value is ready for use, and serves one cluster at a time.
type System struct {
	mu        sync.Mutex
	cluster   *servers
	locks     map[string]*lock
	keys      map[string][]byte
	observers map[string][]func(string) // the observers of each election
	leaders   map[string]string         // the leader's value in each election
}

// Name implements [system.System].
func (s *System) Name() string { return "memory" }

// Prepare implements [system.System]: there is nothing to build.
func (s *System) Prepare(context.Context, string) error { return nil }

// Settings implements [system.System].
func (s *System) Settings() []string { return []string{"within the process"} }

// ShortestTTL implements [system.System]. The value is arbitrary.
func (s *System) ShortestTTL() time.Duration { return 50 * time.Millisecond }

// Recipes returns a recipe with a queue and a recipe without a queue.
func (s *System) Recipes() []system.Recipe {
	return []system.Recipe{{Name: "Memory", How: "a queue", Queue: true}, {Name: "Memory, cheapest", How: "no queue"}}
}

// Start starts three processes.
func (s *System) Start(_ context.Context, dir string) (system.Cluster, error) {
	path, err := exec.LookPath("sleep")
	if err != nil {
		return nil, err
	}
	c := &servers{}
	for i := range 3 {
		p, err := process.Start(process.Spec{
			Name: fmt.Sprintf("memory n%d", i+1), Path: path, Args: []string{"3600"}, Log: filepath.Join(dir, "log"),
		})
		if err != nil {
			c.Close()
			return nil, err
		}
		c.processes = append(c.processes, p)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cluster, s.locks, s.keys = c, make(map[string]*lock), make(map[string][]byte)
	s.observers, s.leaders = make(map[string][]func(string)), make(map[string]string)
	return c, nil
}

// Dial creates clients.
func (s *System) Dial(_ context.Context, _ []string, recipe, clients int, _ time.Duration) (*system.Fleet, error) {
	held := &heldLocks{}
	f := &system.Fleet{Close: held.releaseAll}
	for range clients {
		f.Clients = append(f.Clients, &client{s, recipe == 0, held})
	}
	return f, nil
}

// Idle returns sessions that use no resources.
func (s *System) Idle(_ context.Context, _ []string, recipe, _ int, _ time.Duration) (system.Sessions, error) {
	if recipe != 0 {
		return nil, system.ErrNotOffered
	}
	return sessions{}, nil
}

type sessions struct{}

func (sessions) Lost(context.Context) (int, error) { return 0, nil }
func (sessions) Close()                            {}

// servers is a cluster of three sleeping processes.
type servers struct {
	mu              sync.Mutex
	processes       []*process.Process
	leader          int       // the index of the current or last leader
	leaderDownSince time.Time // when the leader was first found to be down, or zero while the leader is up
}

func (c *servers) Servers() []*process.Process {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.processes)
}

func (c *servers) Endpoints() []string { return []string{"memory"} }
func (c *servers) Close()              { process.KillAll(c.Servers()) }

// Snapshotting reports true for half of the time.
func (c *servers) Snapshotting(int) (bool, error) {
	return time.Now().UnixMilli()/10%2 == 0, nil
}

// Term always returns 1.
func (c *servers) Term(context.Context) (uint64, error) { return 1, nil }

// Held always returns 0, because closing a fleet frees the fleet's locks immediately.
func (c *servers) Held(context.Context) (int, error) { return 0, nil }

// Hash does nothing, because there are no replicas to compare.
func (c *servers) Hash(context.Context) error { return nil }

// List does nothing, because the service has no command line.
func (c *servers) List(context.Context) error { return nil }

// Compact does nothing, because the service keeps no history.
func (c *servers) Compact(context.Context) error { return nil }

// Show does nothing, because the service has no web UI.
func (c *servers) Show(context.Context) error { return nil }

func (c *servers) Leader(context.Context) (int, error) {
	err := c.checkServing()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.leader, err
}

func (c *servers) Restart(_ context.Context, server int) error {
	p, err := c.Servers()[server].Again()
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.processes[server] = p
	return nil
}

// checkServing returns an error while the service has no leader, and elects a new leader when the election time has
// passed.
func (c *servers) checkServing() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if isAlive(c.processes[c.leader]) {
		c.leaderDownSince = time.Time{}
		return nil
	}
	if c.leaderDownSince.IsZero() {
		c.leaderDownSince = time.Now()
	}
	if time.Since(c.leaderDownSince) < Election {
		return errNoLeader
	}
	c.leader = slices.IndexFunc(c.processes, isAlive)
	if c.leader < 0 {
		c.leader = 0
		return errNoLeader
	}
	c.leaderDownSince = time.Time{}
	return nil
}

// isAlive reports whether a process is running and has not been stopped with SIGSTOP.
func isAlive(p *process.Process) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.PID()))
	return p.Running() && err == nil && !bytes.Contains(stat, []byte(") T "))
}
