package sim

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"
)

// TestParse checks that the output of String parses back to the same configuration, and that input that would silently mean something
// else is rejected.
func TestParse(t *testing.T) {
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
			t.Errorf("%v: %v, %v", c, back, err)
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
			t.Errorf("%q: got %v, want an error with %s", s, err, want)
		}
	}
}

// TestUnplanned checks that selecting a fault that is not in the run's plan is an ordinary error, not a violation.
func TestUnplanned(t *testing.T) {
	c := Config{Seed: 42, Length: 6 * time.Second}
	_, plan := c.faultPlan()
	n := len(plan)
	if n == 0 {
		t.Fatal("it has no faults")
	}
	for _, only := range [][]int{{n}, {0, 999}, {-1}} {
		c.Only = only
		_, err := Run(c)
		var v *Violation
		if err == nil || errors.As(err, &v) {
			t.Errorf("faults %v of %d: %v", only, n, err)
		}
	}
	c.Only = []int{n - 1}
	if r, err := Run(c); err != nil || r.Planned != n {
		t.Errorf("%v, %d faults planned: want %d", err, r.Planned, n)
	}
}
