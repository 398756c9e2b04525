//go:build linux

package procs

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/conch-lock/conch/internal/testing/cluster"
	"github.com/conch-lock/conch/sdk"
)

// fault is one thing that goes wrong.
type fault struct {
	choice
	nodes  []int // that no other fault may have
	toward int   // the only other node that it keeps them from, plus one; 0: it keeps them from several
	space  space
	client *worker // it hurts this one alone; nil: none
	cell   bool    // it may delay every client
	mild   bool    // the nodes must work all the same: it excuses nothing, and no other fault hurts them
	length time.Duration
	begin  func() error                    // errVain: it had no effect; it is ended all the same
	end    func(ctx context.Context) error // heals it; may be nil
}

// errVain is the error of a fault that had no effect.
var errVain = errors.New("without effect")

// space is what of a node a fault takes. Two faults may hurt a node at a time
// when one does so to its process and one to its network.
type space int

const (
	ofProcess space = iota
	ofNetwork
	ofClient
)

// faults draws and makes faults of all kinds. The goroutine that brings them owns it.
type faults struct {
	*nodes
	ctx       context.Context
	rng       *rand.Rand
	admin     *sdk.Client
	outages   *outages
	workers   []*worker
	processes []*process
}

type choice struct {
	weight int
	kind   string
	make   func() *fault
}

// choices are the kinds of faults and how often each is chosen.
func (fs *faults) choices() []choice {
	list := []choice{
		{8, "SIGKILL", fs.killed}, {4, "SIGTERM", func() *fault { return fs.terminated(fs.victim()) }},
		{8, "SIGSTOP", func() *fault { return fs.stopped(fs.victim()) }}, {2, "SIGSTOP of all", func() *fault { return fs.stopped(fs.all()...) }},
		{2, "SIGKILL of all", fs.allKilled}, {5, "leader handed over", fs.handedOver}, {2, "rolling restart", fs.rolling},
		{5, "client cut", func() *fault { return fs.gated(0, 4*time.Second, (*gate).cut) }},
		{4, "client silent", func() *fault { return fs.gated(50*time.Millisecond, 8*time.Second, (*gate).silence) }},
		{5, "client stopped", fs.clientStopped}, {2, "client killed", fs.clientKilled},
		{3, "few files", fs.fewFiles}, {3, "log not read", fs.logBlocked},
	}
	if fs.net != nil {
		list = append(list, choice{6, "isolated", fs.isolated}, choice{5, "one way", fs.oneWay}, choice{4, "peers cut", fs.peersCut},
			choice{3, "clients cut", fs.clientsCut}, choice{3, "flapping", fs.flapping}, choice{3, "loss", fs.lossy}, choice{4, "ss -K", fs.reset})
	}
	if len(fs.orders) > 0 {
		list = append(list, choice{3, "a sync fails", fs.syncFails})
	}
	if len(fs.disks) > 0 {
		list = append(list, choice{6, "power cut", func() *fault { return fs.powerCut(fs.victim()) }}, choice{3, "power cut of all", func() *fault { return fs.powerCut(fs.all()...) }},
			choice{4, "disk stalled", fs.diskStalled}, choice{4, "disk slow", fs.diskSlow}, choice{4, "disk fails", fs.diskFails}, choice{4, "disk full", fs.diskFull})
	}
	return list
}

// span draws a time between the two.
func (fs *faults) span(from, to time.Duration) time.Duration {
	return from + time.Duration(fs.rng.Int64N(int64(to-from)+1))
}

// victim draws the leader, a follower, or any node.
func (fs *faults) victim() int {
	leader := fs.leader()
	switch fs.rng.IntN(5) {
	case 0, 1:
		if leader >= 0 {
			return leader
		}
	case 2:
		if f := fs.rng.IntN(len(fs.down)); f != leader {
			return f
		}
	}
	return fs.rng.IntN(len(fs.down))
}

// leader is the node that leads, as far as an answer comes at once; -1: unknown.
func (fs *faults) leader() int {
	ctx, cancel := context.WithTimeout(fs.ctx, 300*time.Millisecond)
	defer cancel()
	s, err := fs.admin.Status(ctx)
	if err != nil {
		return -1
	}
	return slices.IndexFunc(fs.cluster.Nodes(), func(n *cluster.Node) bool { return n.Name == s.Leader })
}

func (fs *faults) killed() *fault {
	i := fs.victim()
	return &fault{nodes: []int{i}, length: fs.span(0, 5*time.Second),
		begin: func() error { fs.down[i].Store(true); return fs.kill(i, "SIGKILL") },
		end:   func(ctx context.Context) error { return fs.revive(ctx, i) }}
}

func (fs *faults) allKilled() *fault {
	nodes := fs.all()
	return &fault{nodes: nodes, length: fs.span(0, 3*time.Second),
		begin: func() error {
			for i := range fs.down {
				fs.down[i].Store(true)
			}
			if err := fs.cluster.KillAll(); err != nil {
				return err
			}
			for _, i := range nodes {
				fs.endedAs(i, "SIGKILL of all", byKill)
			}
			return nil
		},
		end: func(ctx context.Context) error { return fs.revive(ctx, nodes...) }}
}

func (fs *faults) terminated(i int) *fault {
	return &fault{nodes: []int{i}, length: fs.span(0, 3*time.Second),
		begin: func() error {
			fs.down[i].Store(true)
			return fs.terminate(i)
		},
		end: func(ctx context.Context) error { return fs.revive(ctx, i) }}
}

func (fs *faults) stopped(nodes ...int) *fault {
	signal := func(sig os.Signal) error {
		for _, i := range nodes {
			if err := fs.node(i).Signal(sig); err != nil {
				return err
			}
		}
		return nil
	}
	length := fs.span(50*time.Millisecond, 8*time.Second)
	if fs.rng.IntN(2) == 0 {
		length = fs.span(50*time.Millisecond, time.Second)
	}
	return &fault{nodes: nodes, length: length,
		begin: func() error { return signal(syscall.SIGSTOP) },
		end:   func(context.Context) error { return signal(syscall.SIGCONT) }}
}

func (fs *faults) handedOver() *fault {
	to := fs.rng.IntN(len(fs.down))
	return &fault{space: ofClient, begin: func() error {
		ctx, cancel := context.WithTimeout(fs.ctx, 6*time.Second)
		defer cancel()
		if _, err := fs.admin.TransferLeader(ctx, fs.node(to).Name); err != nil {
			fs.history.Count("hand-over refused")
			return errVain
		}
		return nil
	}}
}

func (fs *faults) isolated() *fault {
	i := fs.victim()
	return &fault{nodes: []int{i}, space: ofNetwork, length: fs.span(100*time.Millisecond, 8*time.Second),
		begin: func() error { return fs.net.silence(i, true) },
		end:   func(context.Context) error { return fs.net.silence(i, false) }}
}

// filter applies packet rules to a node.
func (fs *faults) filter(i int, length time.Duration, input, output []string) *fault {
	return &fault{nodes: []int{i}, space: ofNetwork, length: length,
		begin: func() error { return fs.net.rules(i, input, output) },
		end:   func(context.Context) error { return fs.net.rules(i, nil, nil) }}
}

func drop(match string, addresses ...string) []string {
	var out []string
	for _, a := range addresses {
		out = append(out, "ip "+match+" "+a+" drop")
	}
	return out
}

// oneWay drops the packets between a node and the others, or one of them, in one direction.
func (fs *faults) oneWay() *fault {
	i := fs.victim()
	others, toward := fs.net.others(i), 0
	if fs.rng.IntN(2) == 0 {
		j := (i + 1 + fs.rng.IntN(len(fs.down)-1)) % len(fs.down)
		others, toward = []string{fs.net.hosts[j].Address}, j+1
	}
	length := fs.span(100*time.Millisecond, 8*time.Second)
	f := fs.filter(i, length, nil, drop("daddr", others...))
	if fs.rng.IntN(2) == 0 {
		f = fs.filter(i, length, drop("saddr", others...), nil)
	}
	f.toward = toward
	return f
}

// peersCut isolates a node from the other nodes. Clients reach it.
func (fs *faults) peersCut() *fault {
	i := fs.victim()
	return fs.filter(i, fs.span(100*time.Millisecond, 8*time.Second), drop("saddr", fs.net.others(i)...), drop("daddr", fs.net.others(i)...))
}

// clientsCut isolates a node from clients. The other nodes reach it.
func (fs *faults) clientsCut() *fault {
	i := fs.victim()
	return fs.filter(i, fs.span(100*time.Millisecond, 8*time.Second), drop("saddr", fs.net.gateway), nil)
}

func (fs *faults) lossy() *fault {
	i := fs.victim()
	percent := 1 + fs.rng.IntN(30)
	rule := []string{fmt.Sprintf("numgen random mod 100 < %d drop", percent)}
	f := fs.filter(i, fs.span(500*time.Millisecond, 8*time.Second), rule, rule)
	f.cell = true // a leader stays in office while some of its heartbeats arrive
	return f
}

func (fs *faults) flapping() *fault {
	i, length, step := fs.victim(), fs.span(time.Second, 6*time.Second), fs.span(50*time.Millisecond, 300*time.Millisecond)
	return &fault{nodes: []int{i}, space: ofNetwork,
		begin: func() error {
			for since := time.Now(); time.Since(since) < length && fs.ctx.Err() == nil; {
				for _, silent := range []bool{true, false} {
					if err := fs.net.silence(i, silent); err != nil {
						return err
					}
					time.Sleep(step)
				}
			}
			return nil
		}}
}

func (fs *faults) reset() *fault {
	i := fs.victim()
	return &fault{nodes: []int{i}, space: ofNetwork, begin: func() error { return fs.net.reset(i) }}
}

// gated closes the gate of a client in this process.
func (fs *faults) gated(from, to time.Duration, closeGate func(*gate)) *fault {
	w := fs.workers[fs.rng.IntN(len(fs.workers))]
	return &fault{space: ofClient, client: w, length: fs.span(from, to),
		begin: func() error { closeGate(w.gate); return nil },
		end:   func(context.Context) error { w.gate.heal(); return nil }}
}

func (fs *faults) clientStopped() *fault {
	p := fs.processes[fs.rng.IntN(len(fs.processes))]
	return &fault{space: ofClient, client: p.worker, length: fs.span(50*time.Millisecond, 2*p.worker.TTL+time.Second),
		begin: func() error { return p.signal(syscall.SIGSTOP) },
		end:   func(context.Context) error { return p.signal(syscall.SIGCONT) }}
}

func (fs *faults) clientKilled() *fault {
	p := fs.processes[fs.rng.IntN(len(fs.processes))]
	return &fault{space: ofClient, client: p.worker, length: fs.span(0, 2*time.Second),
		begin: func() error { p.kill(); return nil },
		end:   func(context.Context) error { return p.start() }}
}
