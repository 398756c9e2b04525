package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"github.com/conch-lock/conch/internal/testing/cluster"
)

// servers are the nodes of a system.
type servers struct {
	endpoints []string
	pids      []int
	stop      func()
}

// cpu is how much processor time they have had; 0 where the system does not tell.
func (s *servers) cpu() time.Duration {
	var seconds float64
	for _, pid := range s.pids {
		if p, err := procfs.NewProc(pid); err == nil {
			if stat, err := p.Stat(); err == nil {
				seconds += stat.CPUTime()
			}
		}
	}
	return time.Duration(seconds * float64(time.Second))
}

// meter measures work from its beginning on.
type meter struct {
	servers *servers
	began   time.Time
	cpu     time.Duration
}

func (s *servers) begin() meter { return meter{s, time.Now(), s.cpu()} }

// rate is what n operations came to since then.
func (m meter) rate(name string, n int) rate {
	return rate{name, float64(n) / time.Since(m.began).Seconds(), float64((m.servers.cpu() - m.cpu).Microseconds()) / float64(max(n, 1))}
}

func startConch(ctx context.Context, program, dir string, nodes int) (*servers, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	c, err := cluster.New(cluster.Config{Binary: program, Dir: dir, Nodes: nodes})
	if err != nil {
		return nil, err
	}
	if err := c.Start(ctx); err != nil {
		c.Close()
		return nil, err
	}
	s := &servers{endpoints: c.Endpoints(), stop: c.Close}
	for _, n := range c.Nodes() {
		s.pids = append(s.pids, n.Pid())
	}
	return s, nil
}

// startEtcd starts etcd with its defaults.
func startEtcd(ctx context.Context, program, dir string, nodes int) (*servers, error) {
	s := &servers{}
	var running []*exec.Cmd
	s.stop = func() {
		for _, c := range running {
			_ = c.Process.Kill()
			_ = c.Wait()
		}
	}
	var peers, members []string
	for i := range nodes {
		client, err := freeAddress()
		if err != nil {
			return nil, err
		}
		peer, err := freeAddress()
		if err != nil {
			return nil, err
		}
		s.endpoints, peers = append(s.endpoints, client), append(peers, peer)
		members = append(members, fmt.Sprintf("n%d=http://%s", i, peer))
	}
	for i := range nodes {
		c := exec.CommandContext(ctx, program, "--name", fmt.Sprint("n", i), "--data-dir", fmt.Sprint(dir, "-", i), "--log-level", "error",
			"--listen-client-urls", "http://"+s.endpoints[i], "--advertise-client-urls", "http://"+s.endpoints[i],
			"--listen-peer-urls", "http://"+peers[i], "--initial-advertise-peer-urls", "http://"+peers[i], "--initial-cluster", strings.Join(members, ","))
		if err := c.Start(); err != nil {
			s.stop()
			return nil, err
		}
		running = append(running, c)
		s.pids = append(s.pids, c.Process.Pid)
	}
	return s, nil
}

func freeAddress() (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	return l.Addr().String(), errors.Join(l.Close())
}
