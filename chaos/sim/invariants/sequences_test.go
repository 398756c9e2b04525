package invariants

import (
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

func TestSequenceCheckerRequiresRejectionOfReusedSequenceNumber(t *testing.T) {
	c := NewSequenceChecker()
	release := func(q sessions.Sequence, name locks.Name, l machine.Level, p machine.Reply) (bool, error) {
		as := machine.Request{Session: 1, Sequence: q}
		return c.checkRequest(&machine.Release{Request: as, Name: name, Token: 1}, as, l, p)
	}
	_, err := release(1, "a", 4, machine.Reply{})
	wantNoViolation(t, "the first request", err)
	other, err := release(1, "a", 4, machine.Reply{})
	wantNoViolation(t, "a retry of the first request", err)
	if other {
		t.Error("checkRequest reports a retry as a different request, want it to be recognized as the same request")
	}
	other, err = release(1, "b", 4, machine.Reply{Code: machine.InvalidArgument})
	wantNoViolation(t, "another request, rejected", err)
	if !other {
		t.Error("checkRequest reports a different request with the same sequence number as a retry, want it to be reported as different")
	}
	_, err = release(1, "b", 4, machine.Reply{})
	wantViolation(t, "another request, answered as the first", err)
	_, _ = release(2, "a", 3, machine.Reply{})
	_, err = release(2, "b", 4, machine.Reply{})
	wantNoViolation(t, "another request, while the first has no digest", err)
}
