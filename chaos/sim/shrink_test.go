package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// TestShrinkReducesFailingRunToMinimalFaultsLengthAndSize shrinks a failure that needs only two of the faults, one client and a tenth of
// the time. Little more than that may remain.
func TestShrinkReducesFailingRunToMinimalFaultsLengthAndSize(t *testing.T) {
	runs := 0
	fails := func(c Config) error {
		runs++
		c = c.withDefaults()
		for _, n := range []int{1, 2} {
			if c.Only != nil && !slices.Contains(c.Only, n) {
				return nil
			}
		}
		if c.Length < 20*time.Second {
			return nil
		}
		return &Violation{Property: Beliefs, At: 20*time.Second - time.Microsecond}
	}
	v := Shrinker{run: fails}.Shrink(&Violation{Config: Config{Seed: 1}, Property: Beliefs, At: 20*time.Second - time.Microsecond})
	c := v.Config
	if !slices.Equal(c.Only, []int{1, 2}) {
		t.Errorf("shrinking left the faults %v after %d runs, want [1 2]", c.Only, runs)
	}
	if c.Length != 20*time.Second {
		t.Errorf("shrinking left a length of %v, want 20s", c.Length)
	}
	if c.Clients != 1 || c.Nodes != 1 {
		t.Errorf("shrinking left %d clients and %d nodes, want 1 of each", c.Clients, c.Nodes)
	}
	if got, want := v.Replay(), fmt.Sprintf("go run ./chaos sim -seed %q", c); got != want {
		t.Errorf("the replay command is %s, want %s", got, want)
	}
	back, err := Parse(c.String())
	if err != nil || back.String() != c.String() {
		t.Errorf("Parse(%q) returned the configuration %q and the error %v, want the same configuration and no error", c, back, err)
	}
}

// TestShrinkRejectsRunThatViolatesAnotherProperty checks that a smaller run that violates another property is not mistaken for the same
// failure.
func TestShrinkRejectsRunThatViolatesAnotherProperty(t *testing.T) {
	fails := func(c Config) error { return &Violation{Property: Progress, At: time.Second} }
	v := Shrinker{run: fails}.Shrink(&Violation{Config: Config{Seed: 9}, Property: Beliefs, At: time.Second})
	if v.Property != Beliefs || v.Config.Clients != 0 {
		t.Errorf("shrinking gave the property %v and Clients = %d, want %v and 0 as before", v.Property, v.Config.Clients, Beliefs)
	}
}

// TestFaultPlanOfShorterRunIsPrefixOfLongerRunsPlan checks that cutting a run short changes nothing before the cut. Shrinking relies on
// that.
func TestFaultPlanOfShorterRunIsPrefixOfLongerRunsPlan(t *testing.T) {
	long := newPlan(pcg(3), newRunSettings(pcg(4), Config{}), time.Minute)
	short := newPlan(pcg(3), newRunSettings(pcg(4), Config{}), 20*time.Second)
	if len(short) == 0 || len(short) >= len(long) {
		t.Fatalf("the short run has %d faults, want at least 1 and fewer than the %d of the long run", len(short), len(long))
	}
	if !slices.Equal(short, long[:len(short)]) {
		t.Errorf("the faults of the short run are %v, want the first faults of the long run, %v", short, long[:len(short)])
	}
}

func pcg(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 0)) }
