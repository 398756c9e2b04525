package service

import (
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
)

func TestDeadlockMessageAbbreviatesALongCycle(t *testing.T) {
	e := &api.Error{}
	p := &machine.Reply{Number: 12, Cycle: []locks.Link{{Name: "a", Session: 4, Awaits: true}, {Name: "z", Own: true}}}
	describeDeadlock(e, p, func(locks.Name) bool { return true })
	if want := `deadlock: "a" (session 4 is ahead in line) -> 10 more -> "z" (held by the caller)`; e.GetMessage() != want {
		t.Errorf("the deadlock message is\n%s\nwant\n%s", e.GetMessage(), want)
	}
}
