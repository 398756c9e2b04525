package invariants

import (
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

func TestSequenceCheckerRequiresRejectionOfReusedSequenceNumber(t *testing.T) {
	c := NewSequenceChecker()
	release := func(q sessions.Sequence, name locks.Name, p machine.Reply) (bool, error) {
		as := machine.Request{Session: 1, Sequence: q}
		return c.checkRequest(&machine.Release{Request: as, Name: name, Token: 1}, as, p)
	}
	_, err := release(1, "a", machine.Reply{})
	wantNoViolation(t, "the first request", err)
	other, err := release(1, "a", machine.Reply{})
	wantNoViolation(t, "a retry of the first request", err)
	if other {
		t.Error("checkRequest reports a retry as a different request, want it to be recognized as the same request")
	}
	other, err = release(1, "b", machine.Reply{Code: machine.InvalidArgument})
	wantNoViolation(t, "another request, rejected", err)
	if !other {
		t.Error("checkRequest reports a different request with the same sequence number as a retry, want it to be reported as different")
	}
	_, err = release(1, "b", machine.Reply{})
	wantViolation(t, "another request, answered as the first", err)
	_, _ = release(2, "a", machine.Reply{Code: machine.ClaimCancelled})
	_, err = release(2, "b", machine.Reply{})
	wantNoViolation(t, "another request, after the first was cancelled before it arrived", err)
}
