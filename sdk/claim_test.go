package sdk

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/api"
)

// lockInBackground requests a lock, and returns once the claim is queued in the cell. The channel delivers the result.
func lockInBackground(ctx context.Context, s *Session, name string, opts ...LockOption) <-chan error {
	got := make(chan error, 1)
	go func() {
		_, err := s.Lock(ctx, name, opts...)
		got <- err
	}()
	synctest.Wait()
	return got
}

// whileDisconnected disconnects all clients while do runs with the cell's lock held.
func whileDisconnected(f *fakeCell, d time.Duration, do func()) {
	f.disconnectAll()
	f.withLock(do)
	time.Sleep(d)
	f.restoreNodes()
}

// TestQueuedClaimEndsUnheard checks that after a reconnect, the client asks what happened to its queued claims. The attach response
// lists only the claims that still exist, so it does not mention a claim that ended before the client saw a grant.
func TestQueuedClaimEndsUnheard(t *testing.T) {
	t.Run("its wait ran out", func(t *testing.T) {
		withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
			a, b := mustOpenSession(t, c), mustOpenSession(t, c)
			held := mustLock(t, a, "job")
			got := lockInBackground(timeoutContext(t, time.Minute), b, "job", WithWait(time.Second))
			start := time.Now()
			whileDisconnected(f, 2*time.Second, func() {})
			wantError(t, "Lock", <-got, ErrWaitTimedOut)
			if took := time.Since(start); took > 10*time.Second {
				t.Errorf("it was told after %v", took)
			}
			if held.Err() != nil || b.Err() != nil {
				t.Errorf("the holder: %v; the session that waited: %v", held.Err(), b.Err())
			}
		})
	})
	t.Run("granted and broken", func(t *testing.T) {
		withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
			a, b := mustOpenSession(t, c), mustOpenSession(t, c)
			mustLock(t, a, "job")
			got := lockInBackground(timeoutContext(t, time.Minute), b, "job")
			whileDisconnected(f, 2*time.Second, func() {
				f.breakLock("job", "the first hung")
				f.breakLock("job", "the second, too")
			})
			err := <-got
			wantError(t, "Lock", err, ErrBroken)
			if err == nil || !strings.Contains(err.Error(), "the second, too") {
				t.Errorf("it is told %v", err)
			}
		})
	})
}

// TestGrantEndsUnheardAndUnlisted checks that the client detects a grant that ended while it was disconnected, even if the request
// that lists the session's claims fails, for example because the response is too large.
func TestGrantEndsUnheardAndUnlisted(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s, other := mustOpenSession(t, c), mustOpenSession(t, c)
		gone, stays := mustLock(t, s, "gone"), mustLock(t, s, "stays")
		broken, leads := mustLock(t, s, "broken"), mustLead(t, s, "leads", "")
		unsure := mustLock(t, s, "unsure")
		if err := mustLock(t, s, "last").Unlock(t.Context()); err != nil { // This call acknowledges the earlier responses.
			t.Fatal(err)
		}
		whileDisconnected(f, 0, func() {
			f.breakLock("gone", "it hung")
			f.breakLock("broken", "it hung")
			f.handOver("leads", "to another")
			for _, n := range f.nodes {
				n.hook = func(r *api.Request) fault {
					switch {
					case r.GetAttachSession() != nil:
						return fault{refuse: &api.Error{Code: api.Code_LIMIT_REACHED, Message: "the answer is too large"}}
					case r.GetAcquire().GetSession() == uint64(s.ID()) && r.GetAcquire().GetItems()[0].GetName() == "unsure":
						return fault{refuse: &api.Error{Code: api.Code_INTERNAL}}
					}
					return fault{}
				}
			}
		})
		time.Sleep(5 * time.Second)
		wantError(t, "broken", broken.Err(), ErrBroken)
		wantError(t, "leads", leads.Err(), ErrTransferred)
		wantError(t, "gone", gone.Err(), ErrBroken)
		if unsure.Err() == nil || stays.Err() != nil || s.Err() != nil {
			t.Errorf("what cannot be confirmed: %v; what stays: %v; the session: %v", unsure.Err(), stays.Err(), s.Err())
		}
		if _, err := other.Lock(timeoutContext(t, 5*time.Second), "unsure"); err != nil {
			t.Errorf("what could not be confirmed was not given back: %v", err)
		}
		if err := stays.Unlock(t.Context()); err != nil {
			t.Errorf("what stays is not held: %v", err)
		}
	})
}

// TestGrantThatWasGoneBefore checks that a client that has received the list of its claims ignores older grants. A lagging node
// reports a grant that had already ended when another node listed the claims.
func TestGrantThatWasGoneBefore(t *testing.T) {
	for what, reason := range map[string]string{"lock": "it hung", "lead": "host b is drained"} {
		t.Run(what, func(t *testing.T) {
			withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
				a, b := mustOpenSession(t, c), mustOpenSession(t, c)
				var got <-chan error
				if what == "lock" {
					mustLock(t, a, "job")
					got = lockInBackground(timeoutContext(t, 2*time.Second), b, "job")
				} else {
					mustLead(t, a, "job", "")
					stands := make(chan error, 1)
					ctx := timeoutContext(t, 2*time.Second)
					go func() {
						_, err := b.Campaign(ctx, "job", []byte("b"))
						stands <- err
					}()
					synctest.Wait()
					got = stands
				}
				repeats := func(r *api.Request) bool { return r.GetAcquire() != nil || r.GetCampaign() != nil }
				told := 0
				var late *api.ClaimEvent
				lag := func(n *fakeNode) func(*api.Request) fault {
					return func(r *api.Request) fault {
						switch {
						case repeats(r):
							return fault{lose: true}
						case r.GetAttachSession().GetSession() == uint64(b.ID()):
							// The lagging node responds at once without a list of claims, and then sends the outdated grant.
							time.AfterFunc(time.Millisecond, func() {
								f.withLock(func() {
									for st := range n.streams {
										st.sendResponse(&api.Response{Result: &api.Response_Claim{Claim: late}})
										told++
									}
								})
							})
							return fault{
								refuse: &api.Error{Code: api.Code_LIMIT_REACHED, Definite: true, Message: "too many sessions are attached"},
							}
						}
						return fault{}
					}
				}
				listed := 0
				whileDisconnected(f, 0, func() {
					// 1. The claim is granted and revoked while the client is disconnected.
					takeAway := f.breakLock
					if what == "lead" {
						takeAway = f.breakLeadership
					}
					elsewhere := f.real.Open(func(r *api.Response) { late = cmp.Or(late, r.GetClaim()) })
					elsewhere.Take(&api.Request{
						Id: 1,
						Op: &api.Request_AttachSession{AttachSession: &api.AttachSessionRequest{Session: uint64(b.ID())}},
					})
					takeAway("job", reason)
					takeAway("job", reason)
					elsewhere.Close()
					// 2. The first node that responds lists the claims, and is disconnected before it sends more. The later nodes lag.
					for _, n := range f.nodes {
						n.hook = func(r *api.Request) fault {
							switch {
							case repeats(r):
								for _, other := range f.nodes {
									other.hook = lag(other)
								}
								// The list has arrived by then.
								time.AfterFunc(time.Millisecond, func() { f.breakConnections(n.endpoint) })
								return fault{lose: true}
							case r.GetAttachSession() != nil:
								listed++
							}
							return fault{}
						}
					}
				})
				err := <-got
				if late == nil || listed == 0 || told == 0 {
					t.Fatalf("not what is meant: listed %d times, the late event %v told %d times", listed, late, told)
				}
				if err == nil {
					t.Fatal("it believes in a grant that it had been told is gone")
				}
				wantError(t, what, err, ErrBroken)
				if errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), reason) {
					t.Errorf("it is told %v", err)
				}
			})
		})
	}
}
