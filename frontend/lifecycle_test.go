package frontend

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/testkit/bubble"
)

func TestDrainWaitsForRequestAndStopAbortsItAfterTimeout(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		lifecycle := NewLifecycle()
		newFrontend := lifecycle.Frontend(coordinator.Frontend{})
		stream, cancel := lifecycle.UntilStopping(t.Context())
		defer cancel()
		lifecycle.Enter()
		time.AfterFunc(time.Second, lifecycle.Leave)
		began := time.Now()
		newFrontend.Drain(t.Context())
		if took := time.Since(began); took != time.Second || lifecycle.Aborted().Err() != nil {
			t.Errorf("Drain took %v and the abort context has the error %v, want a wait of 1s and no abort", took, lifecycle.Aborted().Err())
		}
		if cause := context.Cause(stream); !errors.Is(cause, ErrStopping) {
			t.Errorf("the stream ended with %v, want ErrStopping", cause)
		}

		lifecycle.Enter()
		context.AfterFunc(lifecycle.Aborted(), lifecycle.Leave)
		timeout, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		began = time.Now()
		newFrontend.Stop(timeout)
		if took := time.Since(began); took != time.Minute {
			t.Errorf("Stop took %v, want it to abort a stuck request after its timeout of 1m", took)
		}
	})
}

func TestRequestThatOutlastsDrainIsAbortedInsteadOfGetting500(t *testing.T) {
	lifecycle := NewLifecycle()
	expired, cancel := context.WithCancel(t.Context())
	cancel()
	handler := lifecycle.Handler(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		lifecycle.Frontend(coordinator.Frontend{}).Drain(expired)
		http.Error(w, "the node is stopping", http.StatusInternalServerError)
	}))
	defer func() {
		if p := recover(); p != http.ErrAbortHandler {
			t.Errorf("the handler's panic value is %v, want http.ErrAbortHandler, which closes the connection", p)
		}
	}()
	handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPut, "/", nil))
}

func TestLeaderWatcherReportsProlongedLeaderLoss(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		lifecycle := NewLifecycle()
		defer lifecycle.Frontend(coordinator.Frontend{}).Stop(t.Context())
		var status atomic.Pointer[coordinator.NodeStatus]
		status.Store(&coordinator.NodeStatus{Leader: 1})
		w := watchLeader(lifecycle, func() coordinator.NodeStatus { return *status.Load() })
		for _, step := range []struct {
			status coordinator.NodeStatus
			lasts  time.Duration
			lost   bool
		}{
			{coordinator.NodeStatus{}, 2 * time.Second, false},
			{coordinator.NodeStatus{Leader: 2}, time.Second, false},
			{coordinator.NodeStatus{}, 2 * time.Second, false},
			{coordinator.NodeStatus{}, 2 * time.Second, true},
			{coordinator.NodeStatus{}, time.Second, true},
			{coordinator.NodeStatus{Leader: 1}, time.Second, false},
			{coordinator.NodeStatus{Leader: 1, Stale: true}, leaderPollInterval, true},
		} {
			lost := w.Lost()
			status.Store(&step.status)
			time.Sleep(step.lasts)
			synctest.Wait()
			if w.IsLost() != step.lost || (lost.Err() != nil) != step.lost {
				t.Errorf("after %v with the status %+v, IsLost() = %t and the context has the error %v, want %s",
					step.lasts, step.status, w.IsLost(), lost.Err(),
					map[bool]string{true: "true and an error", false: "false and no error"}[step.lost])
			}
		}
	})
}
