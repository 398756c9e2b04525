//go:build linux

package procs

import (
	"context"
	"net/http"
	"sync"
	"time"
)

// readinessPollInterval is how often the followers of a flapping leader are asked whether they are ready. It also limits each request.
const readinessPollInterval = 200 * time.Millisecond

// flapLink returns a fault that blocks and unblocks a node's link in quick succession.
func (fs *faultFactory) flapLink() *fault {
	i := fs.pickNode()
	length := fs.randomDuration(time.Second, 6*time.Second)
	step := fs.randomDuration(50*time.Millisecond, 300*time.Millisecond)
	return &fault{nodes: []int{i}, target: targetNetwork,
		begin: func() error {
			if fs.findLeader() == i {
				stop := make(chan struct{})
				var wg sync.WaitGroup
				wg.Go(func() { repeatEvery(readinessPollInterval, stop, func() { fs.recordCutOffFollowers(i) }) })
				defer wg.Wait()
				defer close(stop)
			}
			for since := time.Now(); time.Since(since) < length && fs.ctx.Err() == nil; {
				for _, blocked := range []bool{true, false} {
					if err := fs.net.setPortBlocked(i, blocked); err != nil {
						return err
					}
					time.Sleep(step)
				}
			}
			return nil
		}}
}

// recordCutOffFollowers records a cut link for each follower that has lost a flapping leader while another follower is still served.
// TCP doubles its delay after each lost retransmission, so flapping can silence a single connection for seconds.
func (fs *faultFactory) recordCutOffFollowers(leader int) {
	var cutOff []string
	served := false
	for i, n := range fs.cluster.Nodes() {
		if i == leader {
			continue
		}
		switch readinessStatus(fs.ctx, n.Endpoint) {
		case http.StatusOK:
			served = true
		case http.StatusServiceUnavailable:
			cutOff = append(cutOff, n.Name)
		}
	}
	if !served {
		return
	}
	for _, name := range cutOff {
		end := fs.outages.recordOutage(outage{nodes: []string{fs.node(leader).Name}, cutPeer: name, from: now()})
		end()
	}
}

// readinessStatus returns the HTTP status of a node's readiness probe, or 0 if the node does not respond.
func readinessStatus(ctx context.Context, endpoint string) int {
	ctx, cancel := context.WithTimeout(ctx, readinessPollInterval)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, "http://"+endpoint+"/readyz", nil)
	if err != nil {
		return 0
	}
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	return resp.StatusCode
}
