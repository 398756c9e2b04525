package sdk

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/api"
)

// openOtherHolder opens the cell's next session for another client, and acquires a lock in that session. The caller must
// hold mu.
func (f *fakeCell) openOtherHolder(lock string) SessionID {
	id := f.openOtherSession()
	f.real.Ask(&api.AcquireRequest{Session: id, Sequence: 1, Items: []*api.ClaimItem{{Name: lock}}})
	return SessionID(id)
}

// checkUntouched fails the test if the client under test has sent a request for another client's session.
func (f *fakeCell) checkUntouched(id SessionID) {
	f.t.Helper()
	f.withLock(func() {
		if used := f.used[uint64(id)]; used != nil || f.claimCount(id) != 1 {
			f.t.Errorf("another client's session %d has %d locks and got the requests %+v, want 1 lock and no requests",
				id, f.claimCount(id), used)
		}
	})
}

// TestHolderGivesUpSessionsInRecreatedCell reconnects a lock holder to a recreated cell, in which other clients' sessions have the same
// IDs as the holder's sessions. The holder must give up its sessions long before their deadlines, and must not act in the other clients'
// sessions.
func TestHolderGivesUpSessionsInRecreatedCell(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s, waits := mustOpenSession(t, c, WithTTL(time.Minute)), mustOpenSession(t, c, WithTTL(time.Minute))
		held := mustLock(t, s, "job")
		got := lockInBackground(t.Context(), waits, "job")
		released := mustLock(t, mustOpenSession(t, c, WithTTL(time.Minute)), "third")
		f.setHook("n1:1", func(r *api.Request) fault { return fault{lose: r.GetAcquire() != nil || r.GetRelease() != nil} })
		unanswered := lockInBackground(t.Context(), s, "other")
		go func() { _ = released.Unlock(t.Context()) }()
		synctest.Wait()

		var owners []SessionID
		whileDisconnected(f, time.Second, func() {
			f.replaceCell()
			for _, lock := range []string{"job", "b", "c"} {
				owners = append(owners, f.openOtherHolder(lock))
			}
			for _, n := range f.nodes { // Events for the ID's new owner arrive before the attach response.
				n.hook = func(r *api.Request) fault {
					if a := r.GetAttachSession(); a != nil {
						for st := range n.streams {
							for seq := range uint64(4) {
								st.sendResponse(&api.Response{Result: &api.Response_Claim{Claim: &api.ClaimEvent{
									Session: a.GetSession(), Sequence: seq, Granted: &api.AcquireResponse{
										Session: a.GetSession(), Sequence: seq, State: api.ClaimState_CLAIM_GRANTED, Token: 1, Revision: 2,
									},
								}}})
							}
							st.sendResponse(&api.Response{Result: &api.Response_Alive{Alive: &api.Alive{
								Sessions: []*api.KeepAlive{{Session: a.GetSession(), Number: 1000}},
							}}})
						}
					}
					return fault{delay: 100 * time.Millisecond}
				}
			}
		})
		select {
		case <-held.Done():
		case <-time.After(5 * time.Second):
			t.Fatal("the client still reports the lock as held 5s after the cell was recreated")
		}
		synctest.Wait() // Each session ends when its own attach response arrives.
		for what, err := range map[string]error{
			"the held lock": held.Err(), "the holder's session": s.Err(), "the waiter's session": waits.Err(),
			"the queued Lock call": <-got, "the Lock call without a response": <-unanswered,
		} {
			wantError(t, what, err, ErrSessionExpired)
			wantError(t, what, err, ErrSessionNotFound)
		}
		time.Sleep(2 * time.Minute)
		for _, o := range owners {
			f.checkUntouched(o)
		}
		if _, err := mustOpenSession(t, c).TryLock(t.Context(), "job"); !errors.Is(err, ErrHeld) {
			t.Errorf("TryLock in a new session returned %v, want ErrHeld", err)
		}
	})
}

// TestReconnectClosesExpiredSessionUnlessItsIDWasReused checks that a client that reconnects closes a session that expired during the
// outage, but does not close another client's session with the same ID.
func TestReconnectClosesExpiredSessionUnlessItsIDWasReused(t *testing.T) {
	for _, same := range []bool{true, false} {
		withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
			s := mustOpenSession(t, c)
			held := mustLock(t, s, "job")
			var owner SessionID
			whileDisconnected(f, DefaultTTL, func() {
				if same {
					f.real.Paused = true
					return
				}
				f.replaceCell()
				owner = f.openOtherHolder("job")
			})
			wantError(t, "the lock after the outage", held.Unlock(t.Context()), ErrSessionExpired)
			time.Sleep(3 * time.Second)
			if same {
				if holders, _ := f.queueSizes("job"); holders != 0 {
					t.Errorf("the lock has %d holders after the client gave up its session, want 0", holders)
				}
				return
			}
			f.checkUntouched(owner)
		})
	}
}

// TestNewSessionWorksIfRecreatedCellReusesOldSessionID checks that a client can open a session in a recreated cell that reuses the ID of
// one of the client's old sessions.
func TestNewSessionWorksIfRecreatedCellReusesOldSessionID(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		old := mustOpenSession(t, c)
		whileDisconnected(f, 0, func() {
			f.replaceCell()
			for _, n := range f.nodes {
				n.hook = func(r *api.Request) fault {
					if r.GetAttachSession() != nil {
						return fault{delay: time.Second}
					}
					return fault{}
				}
			}
		})
		fresh := mustOpenSession(t, c)
		if fresh.ID() != old.ID() {
			t.Fatalf("setup: the new session has ID %v, want the old session's ID %v", fresh.ID(), old.ID())
		}
		wantError(t, "the old session", old.Err(), ErrSessionNotFound)
		mustLock(t, fresh, "job")
		time.Sleep(time.Minute)
		if err := fresh.Err(); err != nil {
			t.Errorf("the new session ended with %v, want it to stay open", err)
		}
	})
}

// TestSessionDeadlineIsNotExtendedUntilReattachSucceeds checks that after a reconnect, only the response to AttachSession confirms a
// session. Until that response arrives, the session's deadline is not extended.
func TestSessionDeadlineIsNotExtendedUntilReattachSucceeds(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := mustOpenSession(t, c, WithTTL(10*time.Second))
		held := mustLock(t, s, "job")
		time.Sleep(time.Minute)
		whileDisconnected(f, 0, func() {
			for _, n := range f.nodes {
				n.hook = func(r *api.Request) fault { return fault{lose: r.GetAttachSession() != nil} }
			}
		})
		deadline := s.Deadline()
		asked := lockInBackground(t.Context(), s, "other")
		select {
		case <-held.Done():
		case <-time.After(time.Minute):
			t.Fatal("the client still reports the lock as held after a minute without an attach response")
		}
		if late := time.Since(deadline); late < 0 || late > time.Millisecond {
			t.Errorf("the lock ended %v after the session's deadline, want 0 to 1ms", late)
		}
		wantError(t, "the pending Lock", <-asked, ErrSessionExpired)
	})
}

// TestWatchFailsIfCellIsRecreated checks that a watch and an observer fail if the cell is recreated. The new cell's revisions are unrelated
// to the revisions that they have seen.
func TestWatchFailsIfCellIsRecreated(t *testing.T) {
	for _, x := range []struct {
		name   string
		before uint64 // the cell instance ("life") that the nodes report at first
		after  uint64
		ends   bool
	}{
		{"recreated", 7, 8, true},
		{"same instance", 7, 7, false},
		{"instance unknown before", 0, 8, false},
		{"instance unknown after", 7, 0, false},
	} {
		t.Run(x.name, func(t *testing.T) {
			withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				f.withLock(func() { f.life = x.before })
				whileDisconnected(f, 0, func() {}) // The client learns the new value when it reconnects.
				mustLead(t, mustOpenSession(t, c), "primary", "a")
				watched, observed := make(chan error, 1), make(chan error, 1)
				go func() {
					for _, err := range c.Watch(ctx, Prefix("")) {
						watched <- err
					}
				}()
				go func() {
					for _, err := range c.Observe(ctx, "primary") {
						if err != nil {
							observed <- err
						}
					}
				}()
				synctest.Wait()
				whileDisconnected(f, 0, func() { f.life = x.after })
				time.Sleep(5 * time.Second)
				if !x.ends {
					cancel()
				}
				for what, got := range map[string]<-chan error{"watch": watched, "observe": observed} {
					err := <-got
					if !x.ends {
						wantError(t, what, err, context.Canceled)
						continue
					}
					wantError(t, what, err, ErrCellReplaced)
					wantError(t, what, err, ErrCompacted)
					if !strings.HasPrefix(err.Error(), what) {
						t.Errorf("after the cell was recreated, the error is %q, want the prefix %q", err, what)
					}
				}
			})
		})
	}
}
