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

// TestReconnectReportsLockWaitsThatEndedWhileDisconnected checks that after a reconnect, the client asks what happened to its queued
// claims. The attach response lists only the claims that still exist, so it does not mention a claim that ended before the client saw a
// grant.
func TestReconnectReportsLockWaitsThatEndedWhileDisconnected(t *testing.T) {
	t.Run("wait timed out", func(t *testing.T) {
		withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
			a, b := mustOpenSession(t, c), mustOpenSession(t, c)
			held := mustLock(t, a, "job")
			got := lockInBackground(timeoutContext(t, time.Minute), b, "job", WithWait(time.Second))
			start := time.Now()
			whileDisconnected(f, 2*time.Second, func() {})
			wantError(t, "Lock", <-got, ErrWaitTimedOut)
			if took := time.Since(start); took > 10*time.Second {
				t.Errorf("Lock reported the timeout after %v, want at most 10s", took)
			}
			if held.Err() != nil || b.Err() != nil {
				t.Errorf("the held lock has the error %v and the waiter's session has the error %v, want no errors", held.Err(), b.Err())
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
				t.Errorf("Lock returned the error %v, want one with the reason of the second break, \"the second, too\"", err)
			}
		})
	})
}

// TestReconnectDetectsLostLocksEvenIfSessionAttachFails checks that the client detects a grant that ended while it was disconnected,
// even if the request that lists the session's claims fails, for example because the response is too large.
func TestReconnectDetectsLostLocksEvenIfSessionAttachFails(t *testing.T) {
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
		wantError(t, "the lock named broken", broken.Err(), ErrBroken)
		wantError(t, "the transferred leadership", leads.Err(), ErrTransferred)
		wantError(t, "the lock named gone", gone.Err(), ErrBroken)
		if unsure.Err() == nil {
			t.Error("the lock that could not be confirmed has no error, want it to be lost")
		}
		wantError(t, "the lock that is still held", stays.Err(), nil)
		wantError(t, "the session", s.Err(), nil)
		if _, err := other.Lock(timeoutContext(t, 5*time.Second), "unsure"); err != nil {
			t.Errorf("acquiring the unconfirmed lock in another session returned %v, want the lock to be free", err)
		}
		if err := stays.Unlock(t.Context()); err != nil {
			t.Errorf("Unlock of the lock that is still held returned %v, want no error", err)
		}
	})
}

// TestStaleGrantFromLaggingNodeIsIgnored checks that a client that has received the list of its claims ignores older grants. A lagging node
// reports a grant that had already ended when another node listed the claims.
func TestStaleGrantFromLaggingNodeIsIgnored(t *testing.T) {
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
				if late == nil {
					t.Fatal("setup: the cell sent no grant event, want one to replay")
				}
				if listed == 0 {
					t.Fatal("setup: no node got an AttachSession request, want at least one")
				}
				if told == 0 {
					t.Fatal("setup: no lagging node sent the stale grant")
				}
				if err == nil {
					t.Fatal("Lock or Campaign succeeded with a stale grant from a lagging node, want ErrBroken")
				}
				wantError(t, what, err, ErrBroken)
				if errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), reason) {
					t.Errorf("Lock or Campaign returned %v, want the reason %q and no timeout", err, reason)
				}
			})
		})
	}
}
