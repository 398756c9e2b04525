package sdk

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestStallTimeoutEndsSessionOnlyWhileItHoldsLock checks that a session whose owner reports no progress ends only while it holds a
// lock or leadership.
func TestStallTimeoutEndsSessionOnlyWhileItHoldsLock(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := mustOpenSession(t, c, WithStall(time.Minute))
		time.Sleep(time.Hour) // This is like a long wait in a queue.
		l := mustLock(t, s, "job")
		for range 10 {
			time.Sleep(59 * time.Second)
			s.Progress()
		}
		if l.Err() != nil {
			t.Fatalf("the lock ended with %v, want it to stay held while its holder calls Progress", l.Err())
		}
		if err := l.Unlock(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		l = mustLock(t, s, "job")
		began := time.Now()
		<-l.Done()
		if took := time.Since(began); took.Round(time.Second) != time.Minute {
			t.Errorf("without progress the lock ended after %v, want 1m", took)
		}
		s.Progress()
		wantError(t, "the stalled lock", l.Err(), ErrStalled)
		wantError(t, "the stalled session", s.Err(), ErrStalled)
		time.Sleep(DefaultLockDelay)
		synctest.Wait()
		if holders, _ := f.queueSizes("job"); holders != 0 {
			t.Errorf("the lock has %d holders in the cell after the stall and the lock delay, want 0", holders)
		}
	})
}

func TestNegativeStallTimeoutIsRejected(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		_, err := c.NewSession(t.Context(), WithStall(-1))
		wantError(t, "NewSession with a negative stall timeout", err, ErrInvalid)
	})
}
