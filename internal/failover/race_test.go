package failover

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/testing/bubble"
)

// TestRace gives each address, or each connection to a load balancer, one of the behaviors good, degraded, hung, dead and denied.
func TestRace(t *testing.T) {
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
				if took := time.Since(began); got != c.want || took != c.took || open.Load() != 0 {
					t.Errorf("got %q after %v with %d leaked results, want %q after %v", got, took, open.Load(), c.want, c.took)
				}
			})
		})
	}
}
