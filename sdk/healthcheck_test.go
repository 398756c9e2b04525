package sdk

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

var errDiskFull = errors.New("disk full")

// switchedHealth is a health check that fails while failing is true. The check runs every second.
type switchedHealth struct {
	failing atomic.Bool
	calls   atomic.Int32
}

func (h *switchedHealth) campaignOption() CampaignOption {
	return WithHealthCheck(HealthCheck{Interval: time.Second, Check: func(context.Context) error {
		h.calls.Add(1)
		if h.failing.Load() {
			return errDiskFull
		}
		return nil
	}})
}

// advanceTime lets virtual time pass, and waits until everything that was due has happened.
func advanceTime(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func leaderStatus(h *LeaderHandler) int {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodOptions, "/leader", nil))
	return w.Code
}

// campaignAsync campaigns in the election "e". The channel delivers the leadership, or nil after an error.
func campaignAsync(t *testing.T, s *Session, opts ...CampaignOption) <-chan *Leadership {
	elected := make(chan *Leadership, 1)
	go func() {
		l, _ := s.Campaign(t.Context(), "e", nil, opts...)
		elected <- l
	}()
	synctest.Wait()
	return elected
}

func TestCandidateIsQueuedOnlyWhileHealthCheckPasses(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		first, s := mustLead(t, mustOpenSession(t, c), "e", ""), mustOpenSession(t, c)
		var h switchedHealth
		h.failing.Store(true)
		elected := campaignAsync(t, s, h.campaignOption())
		for i, failing := range []bool{true, false, true} {
			h.failing.Store(failing)
			advanceTime(time.Second + time.Millisecond)
			if info, err := c.ShowElection(t.Context(), "e"); err != nil || (info.CandidateCount == 0) != failing {
				t.Fatalf("step %d: the election has %d candidates (error %v), want %s and no error", i, info.CandidateCount, err,
					map[bool]string{true: "none while the health check fails", false: "one while the health check passes"}[failing])
			}
		}
		if err := first.Resign(t.Context()); err != nil {
			t.Fatal(err)
		}
		advanceTime(time.Minute)
		if len(elected) > 0 {
			t.Fatal("Campaign returned while the health check failed, want it to keep waiting")
		}
		h.failing.Store(false)
		if err := (<-elected).Resign(t.Context()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		calls := h.calls.Load()
		advanceTime(time.Minute)
		if h.calls.Load() != calls {
			t.Errorf("the health check ran %d times after the leadership ended, want 0", h.calls.Load()-calls)
		}
	})
}

func TestLeaderStepsDownAfterConsecutiveFailedHealthChecks(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		var h switchedHealth
		l := mustLead(t, mustOpenSession(t, c), "e", "", h.campaignOption())
		next := campaignAsync(t, mustOpenSession(t, c))
		advanceTime(time.Second / 2)
		for i, failing := range []bool{true, true, false, true, true, true} {
			if err := l.Err(); err != nil {
				t.Fatalf("the leadership ended with %v before check %d, want it to last until three checks fail in a row", err, i)
			}
			h.failing.Store(failing)
			advanceTime(time.Second)
		}
		wantError(t, "the unhealthy leadership", l.Err(), ErrUnhealthy)
		wantError(t, "the unhealthy leadership", l.Err(), errDiskFull)
		if len(next) > 0 {
			t.Fatal("the next candidate was elected before the unhealthy leader resigned, want it to wait")
		}
		wantError(t, "Resign", l.Resign(t.Context()), ErrUnhealthy)
		synctest.Wait()
		if len(next) == 0 {
			t.Error("the next candidate still waits after Resign, want it to be elected")
		}
	})
}

// TestLeaderStepsDownIfHealthCheckHangs checks that a process that hangs completely, so that neither its health check nor its work returns,
// loses its leadership.
func TestLeaderStepsDownIfHealthCheckHangs(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		var calls atomic.Int32
		release := make(chan struct{})
		defer close(release)
		l := mustLead(t, mustOpenSession(t, c), "e", "", WithHealthCheck(HealthCheck{Check: func(context.Context) error {
			if calls.Add(1) > 1 {
				<-release
			}
			return nil
		}}))
		began := time.Now()
		<-campaignAsync(t, mustOpenSession(t, c))
		wantError(t, "the unhealthy leadership", l.Err(), ErrUnhealthy)
		took, limit := time.Since(began), DefaultHealthFailures*(DefaultHealthInterval+DefaultHealthTimeout)+DefaultLockDelay
		if took != limit || calls.Load() != 2 {
			t.Errorf("the hung leader was replaced after %v and %d checks, want %v and 2", took, calls.Load(), limit)
		}
	})
}

func TestUnhealthyCandidateStopsWaitingOnTimeoutOrSessionEnd(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		var h switchedHealth
		h.failing.Store(true)
		s := mustOpenSession(t, c)
		for _, wait := range []time.Duration{0, time.Minute} {
			began := time.Now()
			err := c.Lead(t.Context(), "e", func(context.Context, Token) error { return nil }, h.campaignOption(), WithWait(wait))
			wantError(t, "Lead", err, ErrUnhealthy)
			if time.Since(began) != wait {
				t.Errorf("Lead returned after %v, want %v", time.Since(began), wait)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := s.Campaign(ctx, "e", nil, h.campaignOption())
		wantError(t, "Campaign", err, context.DeadlineExceeded)
		for _, opt := range []CampaignOption{WithPriority(MaxPriority + 1), WithHealthCheck(HealthCheck{})} {
			_, err = s.Campaign(t.Context(), "e", nil, h.campaignOption(), opt)
			wantError(t, "Campaign", err, ErrInvalid)
		}
		ended := campaignAsync(t, s, h.campaignOption())
		f.withLock(func() { f.endSession(s.ID()) })
		if <-ended != nil {
			t.Error("Campaign succeeded although its session had ended, want an error")
		}
	})
}

func TestLeadRegainsLeadershipAfterHealthCheckRecovers(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		var h switchedHealth
		var handler LeaderHandler
		terms := 0
		err := c.Lead(t.Context(), "e", func(ctx context.Context, _ Token) error {
			terms++
			if leaderStatus(&handler) != http.StatusOK {
				t.Errorf("term %d: the handler responds with status %d, want 200", terms, leaderStatus(&handler))
			}
			if terms == 1 {
				h.failing.Store(true)
				<-ctx.Done()
				wantError(t, "the context's cause", context.Cause(ctx), ErrUnhealthy)
				h.failing.Store(false)
			}
			return nil
		}, h.campaignOption(), WithLeaderHandler(&handler), WithElectionDelay(time.Minute))
		if err != nil || terms != 2 {
			t.Errorf("Lead returned %v after %d terms, want no error after 2", err, terms)
		}
	})
}

// TestLeaderHandlerReturns503ThroughoutLockDelay checks that the HTTP handler responds with 503 for the whole lock delay before the
// next leader takes over, however the leadership ends.
func TestLeaderHandlerReturns503ThroughoutLockDelay(t *testing.T) {
	const delay = 20 * time.Second
	type scene struct {
		f      *fakeCell
		l      *Leadership
		health *switchedHealth
	}
	ctx := context.Background()
	for name, end := range map[string]func(scene){
		"resigned": func(s scene) { _ = s.l.Resign(ctx) },
		"resigned and closed": func(s scene) {
			_ = s.l.Resign(ctx)
			_ = s.l.Session().Close(ctx)
		},
		"unhealthy":     func(s scene) { s.health.failing.Store(true) },
		"removed":       func(s scene) { s.f.withLock(func() { s.f.breakLeadership("e", "a test") }) },
		"session ended": func(s scene) { s.f.withLock(func() { s.f.endSession(s.l.Session().ID()) }) },
	} {
		t.Run(name, func(t *testing.T) {
			withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
				var h switchedHealth
				var handler LeaderHandler
				before := leaderStatus(&handler)
				l := mustLead(t, mustOpenSession(t, c), "e", "", h.campaignOption(), WithLeaderHandler(&handler), WithElectionDelay(delay))
				next := campaignAsync(t, mustOpenSession(t, c))
				during := leaderStatus(&handler)
				end(scene{f, l, &h})
				<-l.Done()
				ended, after := time.Now(), leaderStatus(&handler)
				wantEqual(t, "the HTTP status before the leadership", before, 503)
				wantEqual(t, "the HTTP status during the leadership", during, 200)
				wantEqual(t, "the HTTP status after the leadership", after, 503)
				_ = l.EndDelay(ctx)
				<-next
				if time.Since(ended) < delay || time.Since(ended) > delay+time.Second {
					t.Errorf("the next leader began %v after the leadership ended, want %v to %v",
						time.Since(ended), delay, delay+time.Second)
				}
			})
		})
	}
}

func TestLeaderHandlerReturns503AtDeadlineWhileDisconnected(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		var handler LeaderHandler
		l := mustLead(t, mustOpenSession(t, c), "e", "", WithLeaderHandler(&handler))
		f.disconnectAll()
		defer f.restoreNodes()
		advanceTime(time.Until(l.Deadline()) - time.Millisecond)
		before := leaderStatus(&handler)
		advanceTime(time.Millisecond)
		if before != 200 || leaderStatus(&handler) != 503 {
			t.Errorf("the HTTP status is %d before the deadline and %d at the deadline, want 200 and 503", before, leaderStatus(&handler))
		}
	})
}
