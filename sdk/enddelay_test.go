package sdk

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/api"
)

// TestClientEndsLockDelayOnceWorkUnderLostLockStops checks that the client tells the cell when the work under a lost grant has stopped:
// on EndDelay, when the function passed to Do or Lead returns, and when the session campaigns again.
func TestClientEndsLockDelayOnceWorkUnderLostLockStops(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		var ended []string // the names of the locks and elections
		f.setHook("n1:1", func(r *api.Request) fault {
			if r.GetRelease().GetEnded() {
				ended = append(ended, r.GetRelease().GetName())
			}
			if r.GetResign().GetEnded() {
				ended = append(ended, "election "+r.GetResign().GetName())
			}
			return fault{}
		})
		told := func(names ...string) {
			t.Helper()
			synctest.Wait()
			f.withLock(func() {
				if len(ended) != len(names) {
					t.Errorf("the client ended the lock delays of %q, want %q", ended, names)
				}
				for i := range min(len(ended), len(names)) {
					if ended[i] != names[i] {
						t.Errorf("the client ended the lock delays of %q, want %q", ended, names)
					}
				}
				ended = nil
			})
		}
		lose := func(name string, token Token) {
			t.Helper()
			if err := c.BreakLock(t.Context(), name, token, "late"); err != nil {
				t.Fatal(err)
			}
			synctest.Wait() // The holder learns of the break later than the operator.
		}
		s := mustOpenSession(t, c)

		l := mustLock(t, s, "a", And("b"), WithLockDelay(time.Second))
		wantError(t, "EndDelay of a held lock", l.EndDelay(t.Context()), ErrInvalid)
		lose("a", l.Token())
		wantError(t, "EndDelay of a lost lock", l.EndDelay(t.Context()), nil)
		told("a", "b")

		l = mustLock(t, s, "a")
		lose("a", l.Token())
		wantError(t, "EndDelay of a lock without a delay", l.EndDelay(t.Context()), nil)
		l = mustLock(t, s, "a", WithLockDelay(time.Second))
		wantError(t, "Unlock", l.Unlock(t.Context()), nil)
		wantError(t, "EndDelay of a released lock", l.EndDelay(t.Context()), nil)
		told()

		err := c.Do(t.Context(), "a", func(ctx context.Context, token Token) error {
			lose("a", token)
			<-ctx.Done()
			told()
			return nil
		}, WithLockDelay(time.Second))
		wantError(t, "Do", err, ErrBroken)
		told("a")

		e := mustLead(t, s, "site", "", WithElectionDelay(time.Second))
		if err := c.ResignElection(t.Context(), "site", e.Token(), "late"); err != nil {
			t.Fatal(err)
		}
		<-e.Done()
		wantError(t, "EndDelay of a lost leadership", e.EndDelay(t.Context()), nil)
		told("election site")
		other := mustLead(t, mustOpenSession(t, c), "site", "")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { _, _ = s.Campaign(ctx, "site", nil) }()
		told("election site")
		wantError(t, "the other leadership", other.Err(), nil)
	})
}
