package conchcron

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/poll"
)

// TestCloseKeepsOtherProcessesExcludedUntilJobReturns checks that other processes stay excluded until a job returns, even if the job
// closes its Elector or Locker and then the client.
func TestCloseKeepsOtherProcessesExcludedUntilJobReturns(t *testing.T) {
	t.Run("elector", func(t *testing.T) {
		t.Parallel()
		name := uniqueName(t)
		e, _ := newTestElector(t, name)
		if _, err := e.Lead(timeoutContext(t)); err != nil {
			t.Fatal(err)
		}
		other, err := dialCluster(t).NewSession(timeoutContext(t))
		if err != nil {
			t.Fatal(err)
		}
		try := func() error {
			_, err := other.Campaign(timeoutContext(t), name, nil, sdk.WithWait(0))
			return err
		}
		_ = e.Task("job", func(ctx context.Context, _ Run) error {
			if err := e.Close(context.Background()); err != nil || !errors.Is(context.Cause(ctx), ErrClosed) {
				t.Errorf("Close returned %v and the job's context ended with %v, want no error and ErrClosed", err, context.Cause(ctx))
			}
			if err := try(); !errors.Is(err, sdk.ErrHeld) {
				t.Errorf("another candidate's campaign returned %v while the job runs, want ErrHeld", err)
			}
			return nil
		})(t.Context())
		poll.Eventually(t, "the resignation", func() bool { return try() == nil })
	})
	t.Run("locker", func(t *testing.T) {
		t.Parallel()
		prefix, client := uniqueName(t)+"/", dialCluster(t)
		l, err := NewLocker(client, LockerConfig{Every: time.Minute, Prefix: prefix, TTL: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := l.Lock(timeoutContext(t), "job"); err != nil {
			t.Fatal(err)
		}
		err = l.Task("job", func(ctx context.Context, _ Run) error {
			if err := errors.Join(l.Close(context.Background()), client.Close()); err != nil || ctx.Err() == nil {
				t.Errorf("Close returned %v and the job's context has the error %v, want no error and an ended context", err, ctx.Err())
			}
			if info, err := dialCluster(t).ShowLock(timeoutContext(t), prefix+"job"); err != nil || len(info.Holders) != 1 {
				t.Errorf("while the job runs, ShowLock returned %+v and the error %v, want 1 holder and no error", info, err)
			}
			return nil
		})(t.Context())
		if !errors.Is(err, sdk.ErrSessionClosed) {
			t.Errorf("the job returned %v, want ErrSessionClosed", err)
		}
	})
}
