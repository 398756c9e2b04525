package sdk

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// waitingCalls are the calls that queue for "job" in more than one session.
var waitingCalls = map[string]func(ctx context.Context, c *Client, wait time.Duration) error{
	"Do": func(ctx context.Context, c *Client, wait time.Duration) error {
		return c.Do(ctx, "job", doNothing, WithWait(wait))
	},
	"Lead": func(ctx context.Context, c *Client, wait time.Duration) error {
		return c.Lead(ctx, "job", doNothing, WithWait(wait))
	},
}

// occupy makes another client hold the lock or lead the election "job", whichever the named call waits for.
func occupy(t *testing.T, f *fakeCell, call string) *successor {
	other := newSuccessor(t, f)
	other.request(t, call == "Lead")
	return other
}

// scheduleSubjectOutage disconnects the client under test after one second, for the given time.
func scheduleSubjectOutage(f *fakeCell, length time.Duration) {
	time.AfterFunc(time.Second, func() { setSubjectNodeDown(f, true) })
	time.AfterFunc(time.Second+length, func() { setSubjectNodeDown(f, false) })
}

func TestDoWithoutTimeoutWaitsThroughOutage(t *testing.T) {
	withFakeCell(t, useSubjectNode, func(t *testing.T, f *fakeCell, c *Client) {
		other := occupy(t, f, "Do")
		scheduleSubjectOutage(f, time.Minute)
		time.AfterFunc(2*time.Minute, func() { other.client.Close() })
		began := time.Now()
		wantError(t, "Do", c.Do(t.Context(), "job", doNothing), nil)
		wantEqual(t, "the wait", time.Since(began).Round(time.Second), 2*time.Minute)
	})
}

func TestOnlyItsOwnTimeoutEndsQueuedCall(t *testing.T) {
	const wait = 2 * time.Minute
	for outage, want := range map[time.Duration]error{time.Minute: ErrWaitTimedOut, time.Hour: ErrUnavailable} {
		for name, call := range waitingCalls {
			t.Run(name+"/"+outage.String(), func(t *testing.T) {
				withFakeCell(t, useSubjectNode, func(t *testing.T, f *fakeCell, c *Client) {
					defer occupy(t, f, name).client.Close()
					scheduleSubjectOutage(f, outage)
					began := time.Now()
					wantError(t, name, call(t.Context(), c, wait), want)
					if took := time.Since(began); took < wait || took > wait+waitGrace {
						t.Errorf("the call failed after %v, want %v to %v", took, wait, wait+waitGrace)
					}
				})
			})
		}
	}
}

func TestTimeoutEndsCallThatReachesNoNode(t *testing.T) {
	for _, wait := range []time.Duration{0, 2 * time.Second} {
		for name, call := range waitingCalls {
			withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
				f.disconnectAll()
				began := time.Now()
				err := call(t.Context(), c, wait)
				wantError(t, name, err, ErrUnreachable)
				wantEqual(t, "the wait", time.Since(began), wait+waitGrace)
				wantOutage(t, name, err)
			})
		}
	}
}

// wantOutage checks that a call has failed with an outage, which no program takes for a held lock.
func wantOutage(t *testing.T, what string, err error) {
	t.Helper()
	wantError(t, what, err, ErrUnavailable)
	if errors.Is(err, ErrWaitTimedOut) || errors.Is(err, ErrHeld) {
		t.Errorf("%s returned %v, want an error that does not say that the lock is held", what, err)
	}
}

func TestTimeoutEndsWaitOfSessionThatOutlastsOutage(t *testing.T) {
	withFakeCell(t, useSubjectNode, func(t *testing.T, f *fakeCell, c *Client) {
		defer occupy(t, f, "Do").client.Close()
		s, began := mustOpenSession(t, c, WithTTL(time.Hour)), time.Now()
		scheduleSubjectOutage(f, time.Minute)
		_, err := s.Lock(t.Context(), "job", WithWait(2*time.Second))
		wantOutage(t, "Lock", err)
		wantEqual(t, "the wait", time.Since(began), 2*time.Second+waitGrace)
	})
}

func TestTimeoutBehindOwnRequestForCachedLockReportsOutage(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := mustOpenSession(t, c, WithTTL(time.Hour))
		f.disconnectAll()
		go s.Lock(t.Context(), "job", keepFiveSeconds)
		synctest.Wait()
		_, err := s.Lock(t.Context(), "job", keepFiveSeconds, WithWait(2*time.Second))
		wantOutage(t, "Lock", err)
	})
}

func TestWaiterQueuesAgainInRecreatedCluster(t *testing.T) {
	for name, call := range waitingCalls {
		withFakeCell(t, useSubjectNode, func(t *testing.T, f *fakeCell, c *Client) {
			defer occupy(t, f, name).client.Close()
			time.AfterFunc(time.Second, func() {
				f.disconnectAll()
				f.withLock(f.replaceCell)
				f.restoreNodes()
			})
			wantError(t, name, call(t.Context(), c, time.Minute), nil)
		})
	}
}

func TestDoDoesNotQueueAgainAfterOperatorEndsSession(t *testing.T) {
	withFakeCell(t, useSubjectNode, func(t *testing.T, f *fakeCell, c *Client) {
		defer occupy(t, f, "Do").client.Close()
		result := make(chan error)
		go func() { result <- c.Do(t.Context(), "job", doNothing) }()
		synctest.Wait()
		f.withLock(func() { f.endSession(c.shared.session.ID()) })
		err := <-result
		wantError(t, "Do", err, ErrSessionEnded)
		wantEqual(t, "a waiter's error matches ErrLost", errors.Is(err, ErrLost), false)
	})
}

func TestDoWarnsWhileItsCredentialIsRejected(t *testing.T) {
	var logged strings.Builder
	configure := func(cfg *Config) {
		cfg.Endpoints, cfg.Slog = []string{subjectNode}, slog.New(slog.NewTextHandler(&logged, nil))
	}
	withFakeCell(t, configure, func(t *testing.T, f *fakeCell, c *Client) {
		defer occupy(t, f, "Do").client.Close()
		time.AfterFunc(time.Second, func() {
			f.withLock(func() { f.credential = "another" })
			f.breakConnections(subjectNode)
		})
		wantError(t, "Do", c.Do(t.Context(), "job", doNothing, WithWait(80*time.Second)), ErrUnauthenticated)
	})
	wantEqual(t, "warnings", strings.Count(logged.String(), "waiting for a valid credential"), 2)
}

func TestLossOfEnclosingGrantEndsInnerWait(t *testing.T) {
	for name, loss := range map[string]func(f *fakeCell, isElection bool){
		"outage": func(f *fakeCell, _ bool) { setSubjectNodeDown(f, true) },
		"break": func(f *fakeCell, isElection bool) {
			if isElection {
				f.withLock(func() { f.breakLeadership("outer", "a test") })
			} else {
				f.withLock(func() { f.breakLock("outer", "a test") })
			}
		},
	} {
		for _, isElection := range []bool{false, true} {
			withFakeCell(t, useSubjectNode, func(t *testing.T, f *fakeCell, c *Client) {
				defer occupy(t, f, "Do").client.Close()
				time.AfterFunc(time.Second, func() { loss(f, isElection) })
				outer := func(ctx context.Context, _ Token) error {
					wantError(t, "the inner Do after the "+name, c.Do(ctx, "job", doNothing), ErrLost)
					return ErrStop
				}
				if isElection {
					_ = c.Lead(t.Context(), "outer", outer)
				} else {
					_ = c.Do(t.Context(), "outer", outer)
				}
			})
		}
	}
}

// TestInnerGrantIsGivenBackIfEnclosingLockIsLost covers the moment in which the outer lock is lost, and its context not yet canceled.
func TestInnerGrantIsGivenBackIfEnclosingLockIsLost(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		outer := mustLock(t, mustOpenSession(t, c), "outer")
		ctx := outer.annotateContext(t.Context())
		f.withLock(func() { f.breakLock("outer", "a test") })
		<-outer.Done()
		wantError(t, "the inner Do", c.Do(ctx, "job", doNothing), ErrBroken)
		synctest.Wait()
		holders, _ := f.queueSizes("job")
		wantEqual(t, "holders of the inner lock", holders, 0)
	})
}
