//go:build linux

package procs

import (
	"slices"
	"testing"
	"time"
)

// handoverAt returns a history in which token 6 begins at 20 s, and token 5 writes until the given time.
func handoverAt(lastWrite instant) *deathLedger {
	writes := []resourceWrite{
		{Token: 5, At: time.Second}, {Token: 5, At: lastWrite}, {Token: 6, At: 20 * time.Second}, {Token: 6, At: time.Minute},
	}
	slices.SortStableFunc(writes, func(a, b resourceWrite) int { return int(a.At - b.At) })
	return &deathLedger{writes: writes}
}

func TestDeathCheckerRejectsWriteAfterNextHolderHasBegun(t *testing.T) {
	if got := handoverAt(19 * time.Second).violations(nil); got != nil {
		t.Fatalf("a correct handover gives the violations %q, want none", got)
	}
	want := []string{"deaths: token 6 began to write at 20s, and token 5 wrote until 21s"}
	if got := handoverAt(21 * time.Second).violations(nil); !slices.Equal(got, want) {
		t.Errorf("an early handover gives the violations %q, want %q", got, want)
	}
}

func TestDeathCheckerExcusesOnlyLongPauseOfLibraryAndLongStall(t *testing.T) {
	const s = time.Second
	for _, tt := range []struct {
		name      string
		pause     holderFault
		stall     outage
		isExcused bool
	}{
		{name: "a pause beyond the TTL", pause: holderFault{5, supervisedProgram, 10 * s, 21 * s}, isExcused: true},
		{name: "a pause within the TTL", pause: holderFault{5, supervisedProgram, 18 * s, 21 * s}},
		{name: "a handover early in a long pause", pause: holderFault{5, supervisedProgram, 19 * s, 30 * s}},
		{name: "a pause that ended long before", pause: holderFault{5, supervisedProgram, 5 * s, 15 * s}},
		{name: "a pause of another holder", pause: holderFault{4, supervisedProgram, 10 * s, 21 * s}},
		{name: "a pause of the supervisor", pause: holderFault{5, superviseCommand, 10 * s, 21 * s}},
		{name: "a pause of conch lock", pause: holderFault{5, lockCommand, 10 * s, 21 * s}},
		{name: "a pause of its command", pause: holderFault{5, lockedProgram, 10 * s, 21 * s}},
		{name: "a stall as long as the delay", stall: outage{hostStall: true, from: 19 * s, to: 21 * s}, isExcused: true},
		{name: "a shorter stall", stall: outage{hostStall: true, from: 20 * s, to: 21 * s}},
		{name: "an earlier stall", stall: outage{hostStall: true, from: 10 * s, to: 18 * s}},
		{name: "an outage of a node", stall: outage{nodes: []string{"n1"}, from: 10 * s, to: 30 * s}},
	} {
		l := handoverAt(21 * s)
		l.pauses = []holderFault{tt.pause}
		if got := l.violations([]outage{tt.stall}); (got == nil) != tt.isExcused {
			t.Errorf("an overlap with %s gives the violations %q, want it excused: %t", tt.name, got, tt.isExcused)
		}
	}
}

func TestHandoverCountsAsQuickOnlyIfNoExpiryExplainsIt(t *testing.T) {
	const s = time.Second
	for _, tt := range []struct {
		victim      victim
		killedAt    instant
		wasStopping bool
		want        bool
	}{
		{lockCommand, 19 * s, false, true},
		{lockCommand, 19 * s, true, false},
		{lockCommand, 17 * s, false, false},
		{supervisedProgram, 17 * s, false, true},
		{supervisedProgram, 14 * s, false, false},
		{supervisedProgram, 21 * s, false, false},
	} {
		l := handoverAt(13 * s)
		l.writes[1].IsStopping = tt.wasStopping
		l.kills = []holderFault{{token: 5, victim: tt.victim, from: tt.killedAt}}
		if got := !slices.Contains(l.missingHandovers(), tt.victim); got != tt.want {
			t.Errorf("after a kill of %s at %v (stopping: %t), a handover at 20s counts as quick: %t, want %t",
				tt.victim, tt.killedAt, tt.wasStopping, got, tt.want)
		}
	}
}
