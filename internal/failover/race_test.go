package failover

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/bubble"
)

// TestConnectionRacePrefersHealthyNode gives each address, or each connection to a load balancer, one of the behaviors good, degraded,
// hung, dead and denied.
func TestConnectionRacePrefersHealthyNode(t *testing.T) {
	const stagger = 250 * time.Millisecond
	for _, c := range []struct {
		form, nodes, avoid string
		want               string // the result, or the last reported error
		took               time.Duration
	}{
		{"list", "good hung", "", "good", 0},
		{"list", "dead degraded good", "", "good", 0},
		{"list", "hung good", "", "good", stagger},
		{"list", "degraded dead", "", "degraded", 0},
		{"list", "degraded hung", "", "degraded", stagger},
		{"list", "hung", "", "context deadline exceeded", 5 * time.Second},
		{"name", "hung good", "", "good", stagger},
		{"name", "hung good", "hung:1", "good", 0},
		{"name", "degraded degraded good", "", "good", 0},
		{"name", "denied dead", "", "denied", 0},
		{"balancer", "hung good", "", "good", repeatDelay},
		{"balancer", "degraded good", "", "good", 0},
		{"balancer", "degraded degraded", "", "degraded", 0},
	} {
		t.Run(c.form+"/"+c.nodes, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				nodes, got := strings.Fields(c.nodes), ""
				var attempts, open atomic.Int64
				race := Race[string]{
					Endpoints: []string{"conch.test:1"}, Avoid: c.avoid, Stagger: stagger,
					Degraded: func(result string) bool { return result == "degraded" },
					Discard:  func(string) { open.Add(-1) },
					Failed:   func(_ string, err error) { got = err.Error() },
				}
				race.Try = func(ctx context.Context, to Target) (string, error) {
					node := strings.TrimSuffix(to.Address, ":1")
					if c.form == "balancer" {
						node = nodes[attempts.Add(1)-1]
					}
					switch node {
					case "hung":
						<-ctx.Done()
						return "", ctx.Err()
					case "dead":
						return "", &net.OpError{Op: "dial", Err: errors.New("refused")}
					case "denied":
						return "", errors.New(node)
					}
					open.Add(1)
					return node, nil
				}
				switch c.form {
				case "list":
					race.Endpoints = nodes
				case "balancer":
					race.Balancer = Balancer{Endpoint: "conch.test:1", Delay: repeatDelay, MaxDegradedAttempts: len(nodes)}
				case "name":
					race.LookupHost = func(context.Context, string) ([]string, error) { return nodes, nil }
				}
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				began := time.Now()
				if result, ok := race.Run(ctx); ok {
					got = result
					open.Add(-1)
				}
				if took := time.Since(began); got != c.want || took != c.took {
					t.Errorf("the connection race ended with %q after %v, want %q after %v", got, took, c.want, c.took)
				}
				if n := open.Load(); n != 0 {
					t.Errorf("%d successful connections were neither returned nor discarded, want 0", n)
				}
			})
		})
	}
}

func TestConnectionRaceLimitsExtraAttemptsAtLoadBalancer(t *testing.T) {
	errOverloaded := errors.New("overloaded")
	isFinal := func(err error) bool { return errors.Is(err, errOverloaded) }
	for name, c := range map[string]struct {
		responseTime time.Duration
		err          error
		wantAttempts int64
		wantSuccess  bool
	}{
		"distant":    {900 * time.Millisecond, nil, 1, true},
		"slow":       {4 * time.Second, nil, maxBalancerAttempts, true},
		"hung":       {time.Hour, nil, maxBalancerAttempts, false},
		"down":       {0, errors.New("refused"), maxBalancerAttempts, false},
		"overloaded": {0, errOverloaded, 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				var attempts atomic.Int64
				race := Race[bool]{
					Endpoints: []string{"balancer:1"}, Stagger: 250 * time.Millisecond,
					Discard: func(bool) {}, Failed: func(string, error) {},
					Balancer: Balancer{Endpoint: "balancer:1", Delay: time.Second, Final: isFinal},
					Try: func(ctx context.Context, _ Target) (bool, error) {
						attempts.Add(1)
						select {
						case <-time.After(c.responseTime):
							return true, c.err
						case <-ctx.Done():
							return false, ctx.Err()
						}
					},
				}
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				if _, ok := race.Run(ctx); ok != c.wantSuccess || attempts.Load() != c.wantAttempts {
					t.Errorf("success = %t after %d attempts, want %t after %d", ok, attempts.Load(), c.wantSuccess, c.wantAttempts)
				}
			})
		})
	}
}

// redirectError refers to other endpoints.
type redirectError []string

func (e redirectError) Error() string { return "redirected" }

// runNamedRace runs a race for up to 5 s, in which the name of an endpoint says how it behaves. It returns the winner, the time
// that the race took, and the last reported error.
func runNamedRace(t *testing.T, endpoints ...string) (winner string, took time.Duration, failure error) {
	resolverTimeout := make(chan struct{})
	defer close(resolverTimeout)
	race := Race[string]{
		Endpoints: endpoints, Stagger: 250 * time.Millisecond,
		Discard: func(string) {},
		Failed:  func(_ string, err error) { failure = err },
		LookupHost: func(_ context.Context, host string) ([]string, error) {
			if host == "slow-name" {
				<-resolverTimeout // Like Go's resolver, it ignores its context.
			}
			return []string{host}, nil
		},
		Redirects: func(err error) []string {
			var to redirectError
			errors.As(err, &to)
			return to
		},
		Try: func(ctx context.Context, to Target) (string, error) {
			node := strings.TrimSuffix(to.Address, ":1")
			if next, ok := strings.CutPrefix(node, "to-"); ok {
				return "", redirectError{next + ":1"}
			}
			switch {
			case node == "good":
				return node, nil
			case node == "hung":
				<-ctx.Done()
				return "", ctx.Err()
			}
			return "", redirectError{to.Endpoint, "x" + to.Endpoint}
		},
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	began := time.Now()
	winner, _ = race.Run(ctx)
	return winner, time.Since(began), failure
}

func TestHungLookupOrNodeDelaysConnectingByAtMostOneStaggerDelay(t *testing.T) {
	for endpoints, want := range map[string]time.Duration{
		"slow-name:1 good:1":    250 * time.Millisecond,
		"slow-name:1 to-good:1": 250 * time.Millisecond,
		"hung:1 to-good:1":      250 * time.Millisecond,
		"to-good:1 hung:1":      0,
		"to-to-good:1 hung:1":   0,
		"to-hung:1 to-good:1":   250 * time.Millisecond,
	} {
		t.Run(endpoints, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				winner, took, failure := runNamedRace(t, strings.Fields(endpoints)...)
				if winner != "good" {
					t.Fatalf("the connection race chose the node %q (last error: %v), want the node \"good\"", winner, failure)
				}
				if took != want {
					t.Errorf("the connection race took %v, want %v", took, want)
				}
			})
		})
	}
}

func TestConnectionRaceReportsHungDNSLookup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, _, failure := runNamedRace(t, "slow-name:1")
		if want := "lookup slow-name: no response from the name server"; failure == nil || failure.Error() != want {
			t.Errorf("the connection race reported the error %v, want %q", failure, want)
		}
	})
}

func TestConnectionRaceEndsDespiteEndlessRedirects(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		if _, took, _ := runNamedRace(t, "endless:1"); took != 0 {
			t.Errorf("the connection race took %v, want 0s because it stops at the redirect limit", took)
		}
	})
}
