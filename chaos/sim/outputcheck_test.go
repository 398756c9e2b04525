package sim

import (
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
)

func TestOutputCheckRejectsResponsesThatDifferFromWitness(t *testing.T) {
	grants := func(tokens ...locks.Token) (out machine.Output) {
		for _, token := range tokens {
			out.Results = append(out.Results, machine.Result{Reply: machine.Reply{Claim: &machine.ClaimState{Token: token}}})
		}
		return out
	}
	var c outputCheck
	c.record(2, grants(1))
	c.record(3, grants(2))
	if err := c.compare(2, 3, grants(1, 2)); err != nil {
		t.Errorf("the same output in one batch was rejected: %v", err)
	}
	for name, out := range map[string]machine.Output{
		"another token":         grants(1, 3),
		"a missing response":    grants(1),
		"an extra event":        {Results: grants(1, 2).Results, Events: []machine.Event{{}}},
		"an extra notification": {Results: grants(1, 2).Results, Wanted: []machine.Wanted{{}}},
	} {
		if c.compare(2, 3, out) == nil {
			t.Errorf("an output with %s was accepted, want an error", name)
		}
	}
}
