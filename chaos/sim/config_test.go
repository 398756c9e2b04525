package sim

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"
)

// TestParseConfigRoundTripsValidAndRejectsInvalidInput checks that the output of String parses back to the same configuration, and that
// input that would silently mean something else is rejected.
func TestParseConfigRoundTripsValidAndRejectsInvalidInput(t *testing.T) {
	for _, c := range []Config{
		{Seed: 42}, {Seed: 42, Only: []int{}},
		{
			Seed:     7,
			Nodes:    9,
			Clients:  1000,
			Pace:     100,
			Length:   1500 * time.Millisecond,
			Work:     Keys | MultiLock,
			Versions: RollingUpgrade,
			Links:    Distant,
			Only:     []int{3, 7},
		},
	} {
		if back, err := Parse(c.String()); err != nil || back.String() != c.String() {
			t.Errorf("Parse(%q) returned the configuration %q and the error %v, want the same configuration and no error", c, back, err)
		}
	}
	for _, s := range []string{
		"", "x", "-1", "42 nodes=0", "42 nodes=10", "42 nodes=-1", "42 nodes=", "42 clients=0", "42 clients=1001",
		"42 pace=0", "42 pace=101",
		"42 length=0s", "42 length=-1s", "42 length=6", "42 work=", "42 work=none", "42 programs=",
		"42 programs=new", "42 faults=x", "42 faults=-1", "42 faults=1,x", "42 speed=3", "42 links=", "42 links=far",
	} {
		want := "a seed is missing"
		if fields := strings.Fields(s); len(fields) > 0 {
			want = strconv.Quote(fields[len(fields)-1])
		}
		if _, err := Parse(s); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("Parse(%q) returned the error %v, want an error that contains %s", s, err, want)
		}
	}
}

// TestSelectingAnUnplannedFaultIsAnError checks that selecting a fault that is not in the run's plan is an ordinary error, not a violation.
func TestSelectingAnUnplannedFaultIsAnError(t *testing.T) {
	c := Config{Seed: 42, Length: 6 * time.Second}
	_, plan := c.faultPlan()
	n := len(plan)
	if n == 0 {
		t.Fatal("the plan of seed 42 has no faults, want at least one")
	}
	for _, only := range [][]int{{n}, {0, 999}, {-1}} {
		c.Only = only
		_, err := Run(c)
		var v *Violation
		if err == nil || errors.As(err, &v) {
			t.Errorf("Run with the faults %v of a plan of %d returned %v, want an error that is not a violation", only, n, err)
		}
	}
	c.Only = []int{n - 1}
	if r, err := Run(c); err != nil || r.Planned != n {
		t.Errorf("Run with only the last fault planned %d faults and returned the error %v, want %d and no error", r.Planned, err, n)
	}
}
