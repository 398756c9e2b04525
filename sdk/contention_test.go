package sdk

import (
	"testing"

	"github.com/conch-lock/conch/api"
)

// TestContentionReturnsErrorIfServerCannotReportWaiters checks that the contention channel closes once, and that an error gives the
// reason, if the server does not report waiters.
func TestContentionReturnsErrorIfServerCannotReportWaiters(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		setHookOnAllNodes(f, func(r *api.Request) fault {
			if r.GetWatchContention() == nil {
				return fault{}
			}
			return fault{refuse: &api.Error{Code: api.Code_INVALID_ARGUMENT, Message: "it is of an unknown kind", Definite: true}}
		})
		l := mustLock(t, mustOpenSession(t, c), "job")
		<-l.Contended()
		q, err := l.Contention()
		wantError(t, "Contention", err, ErrInvalid)
		if q.Waiters != 0 {
			t.Errorf("Contention returned %+v, want no waiters", q)
		}
		_ = l.Contended()
		if l.Contended() != nil {
			t.Error("Contended keeps returning a channel, want nil so that a loop does not spin")
		}
		if l.Err() != nil {
			t.Errorf("the lock ended with %v, want it to stay held", l.Err())
		}
	})
}
