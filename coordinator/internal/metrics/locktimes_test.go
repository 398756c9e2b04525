package metrics

import (
	"fmt"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conch-lock/conch/locks"
)

// TestLockHistogramCardinalityIsBounded checks that only a few lock names get their own histograms, however many names there are.
func TestLockHistogramCardinalityIsBounded(t *testing.T) {
	var token locks.Token
	table := locks.NewTable(locks.Limits{Claims: 1000, ClaimsOfSession: 1000, Waiters: 1000}, &token)
	times := newLockHistograms()
	table.Observe = times.observe
	for i := range 3 * maxPrefixes {
		name := locks.Name(fmt.Sprintf("team%d/job", i))
		c, err := table.Claim(locks.Step{Millis: 1000}, locks.Request{
			ID: locks.ClaimID{Session: 1, Sequence: 1}, Items: []locks.Item{{Name: name}},
		})
		if err != nil {
			t.Fatal(err)
		}
		table.Cancel(locks.Step{Millis: 3500}, c)
	}
	r := prometheus.NewRegistry()
	r.MustRegister(times.wait, times.hold)
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if n := len(f.GetMetric()); n != maxPrefixes+1 {
			t.Errorf("the histogram %s has %d values of the prefix label, want %d", f.GetName(), n, maxPrefixes+1)
		}
		count, sum := uint64(0), 0.0
		for _, m := range f.GetMetric() {
			count, sum = count+m.GetHistogram().GetSampleCount(), sum+m.GetHistogram().GetSampleSum()
		}
		want := 0.0
		if f.GetName() == "conch_lock_hold_seconds" {
			want = 2.5 * 3 * maxPrefixes
		}
		if count != 3*maxPrefixes || sum != want {
			t.Errorf("%s has %d samples with a sum of %v s, want %d samples and %v s", f.GetName(), count, sum, 3*maxPrefixes, want)
		}
	}
}
