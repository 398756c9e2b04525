package witness

import (
	"fmt"
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
)

// situations counts the reply codes for each kind of command, and the kinds of events. A situation that never occurred was not
// compared.
type situations map[string]int

// noteOutput counts the replies to the latest operations. The last operation has the request number last.
func (s situations) noteOutput(ops []machine.Op, last uint64, out machine.Output) {
	first := last - uint64(len(ops)) + 1
	for _, r := range out.Results {
		if i := r.Request - first; i < uint64(len(ops)) { // Otherwise the request number was corrupted.
			s[fmt.Sprintf("%T %v", ops[i], r.Reply.Code == machine.OK)]++
			s.noteLevel4(ops[i], r.Reply)
			s.noteLevel5(ops[i], r.Reply)
			s.noteLevel6(ops[i], r.Reply)
			s.noteLevel7(ops[i], r.Reply)
		}
		s[fmt.Sprint("code ", r.Reply.Code)]++
	}
	s.count("cached lock recalled", len(out.Wanted) > 0)
	for _, e := range out.Events {
		s[fmt.Sprint("event ", e.Kind)]++
		if e.Reply != nil {
			s[fmt.Sprint("code ", e.Reply.Code)]++
		}
	}
}

func (s situations) add(other situations) {
	for what, n := range other {
		s[what] += n
	}
}

func (s situations) count(what string, occurred bool) {
	if occurred {
		s[what]++
	}
}

// checkLevel4 checks that the situations of level 4 have occurred.
func (s situations) checkLevel4(t *testing.T) {
	for _, op := range []machine.Op{&machine.ChangeCell{}, &machine.NoteSeat{}, &machine.NoteNodes{}, &machine.Adopt{}} {
		s.requireOccurred(t, fmt.Sprintf("%T true", op))
	}
	for _, c := range []machine.Code{machine.CellNotFound, machine.CellRejected, machine.Deadlock} {
		s.requireOccurred(t, fmt.Sprint("code ", c))
	}
	for _, what := range level4Situations {
		s.requireOccurred(t, what)
	}
}

// checkLevel3 checks that the situations of the levels up to 3 have occurred.
func (s situations) checkLevel3(t *testing.T) {
	for _, op := range []machine.Op{
		&machine.OpenSession{}, &machine.EndSession{}, &machine.Acquire{}, &machine.Release{}, &machine.Cancel{}, &machine.Break{},
		&machine.Txn{}, &machine.Compact{}, &machine.Campaign{}, &machine.Proclaim{}, &machine.Resign{}, &machine.Transfer{},
		&machine.Configure{}, &machine.StopGrowth{}, &machine.ChangeRights{}, &machine.ResetRights{},
		&machine.Login{}, &machine.RecordAudit{}, &machine.Used{},
	} {
		for _, ok := range []bool{true, false} {
			s.requireOccurred(t, fmt.Sprintf("%T %v", op, ok))
		}
	}
	s.requireOccurred(t, fmt.Sprintf("%T %v", &machine.Hash{}, true))
	for _, c := range []machine.Code{
		machine.OK, machine.InvalidArgument, machine.SessionNotFound, machine.SequenceTooOld, machine.Held, machine.WaitTimedOut,
		machine.ClaimCancelled, machine.NotHolder, machine.TokenMismatch, machine.LimitReached, machine.NoSpace, machine.Compacted,
		machine.FutureRevision, machine.NotFound, machine.CapacityMismatch, machine.ClaimBroken,
		machine.ClaimTransferred, machine.AgingMismatch,
		machine.ClaimExpired, machine.PermissionDenied, machine.Outdated,
	} {
		s.requireOccurred(t, fmt.Sprint("code ", c))
	}
	for _, k := range []machine.EventKind{machine.Alive, machine.ClaimGranted, machine.ClaimOver, machine.SessionOver} {
		s.requireOccurred(t, fmt.Sprint("event ", k))
	}
}

func (s situations) requireOccurred(t *testing.T, what string) {
	if s[what] == 0 {
		t.Errorf("the situation %q never occurred in the random logs, so it was not compared", what)
	}
}
