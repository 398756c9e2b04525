package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// retryInterval is how long a client waits before it retries a failed request, unless the primary changes first.
const retryInterval = 50 * time.Millisecond

// number is an issued number.
type number struct {
	n    uint64
	from string // the name of the member that issued the number
	at   time.Time
}

// leaderTracker tracks the current leader of the election.
type leaderTracker struct {
	mu      sync.Mutex
	leader  *identity     // nil if there is no leader
	err     error         // the error that ended the observation
	changed chan struct{} // closed and replaced whenever leader or err changes
}

// observeElection follows the election until ctx ends.
func (f *leaderTracker) observeElection(ctx context.Context, client *sdk.Client) {
	for change, err := range client.Observe(ctx, electionName) {
		var leader *identity
		if err == nil && change.Leader != nil {
			who, decodeErr := decodeIdentity(change.Leader.Value)
			leader, err = &who, decodeErr
		}
		f.mu.Lock()
		f.leader, f.err = leader, err
		close(f.changed)
		f.changed = make(chan struct{})
		f.mu.Unlock()
	}
}

func (f *leaderTracker) currentLeader() (leader *identity, changed <-chan struct{}, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.leader, f.changed, f.err
}

// requestNumbers requests numbers from the primary one at a time, and passes each number to got. A request without a response is
// retried, so a number that was issued for that request is skipped.
func requestNumbers(ctx context.Context, client *sdk.Client, numbers int, pace time.Duration, got func(number)) error {
	f := &leaderTracker{changed: make(chan struct{})}
	ctx, cancel := context.WithCancel(ctx)
	var observing sync.WaitGroup
	observing.Go(func() { f.observeElection(ctx, client) })
	defer observing.Wait()
	defer cancel()
	for left := numbers; left > 0; {
		leader, changed, err := f.currentLeader()
		if err != nil && ctx.Err() == nil {
			return err
		}
		wait := time.Hour // until there is a leader
		if leader != nil {
			n, err := requestNumber(ctx, *leader)
			if err == nil {
				got(n)
				left--
				wait, changed = pace, nil
			} else {
				wait = retryInterval
			}
		}
		select {
		case <-changed:
		case <-time.After(wait):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// requestNumber requests a number from one member.
func requestNumber(ctx context.Context, who identity) (number, error) {
	body, err := httpPost(ctx, "http://"+who.Address+"/next")
	if err != nil {
		return number{}, err
	}
	n, err := strconv.ParseUint(string(bytes.TrimSpace(body)), 10, 64)
	if err != nil {
		return number{}, fmt.Errorf("invalid response from %s: %q: %w", who.Name, body, err)
	}
	return number{n: n, from: who.Name, at: time.Now()}, nil
}

// currentPrimary returns the current primary.
func currentPrimary(ctx context.Context, client *sdk.Client) (identity, error) {
	e, err := client.ShowElection(ctx, electionName)
	if err != nil {
		return identity{}, err
	}
	if e.Leader == nil {
		return identity{}, errors.New("there is no leader")
	}
	return decodeIdentity(e.Leader.Value)
}

// requestHandover asks the current primary to hand over to the named member.
func requestHandover(ctx context.Context, client *sdk.Client, to string, out io.Writer) error {
	who, err := currentPrimary(ctx, client)
	if err != nil {
		return err
	}
	if _, err := httpPost(ctx, "http://"+who.Address+"/handover?to="+url.QueryEscape(to)); err != nil {
		return fmt.Errorf("hand over from %s to %q: %w", who.Name, to, err)
	}
	fmt.Fprintf(out, "%s handed over to %s\n", who.Name, to)
	return nil
}

func httpPost(ctx context.Context, url string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*requestTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 4096))
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", resp.Status, bytes.TrimSpace(body))
	}
	return body, nil
}
