package sdk

import (
	"testing"
	"testing/synctest"
	"time"
)

// A session whose owner reports no progress ends while it holds something, and only then.
func TestProgress(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := open(t, c, WithStall(time.Minute))
		time.Sleep(time.Hour) // as in a queue
		l := take(t, s, "job")
		for range 10 {
			time.Sleep(59 * time.Second)
			s.Progress()
		}
		if l.Err() != nil {
			t.Fatalf("with progress the lock is lost: %v", l.Err())
		}
		if err := l.Unlock(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		l = take(t, s, "job")
		began := time.Now()
		<-l.Done()
		if took := time.Since(began); took.Round(time.Second) != time.Minute {
			t.Errorf("without progress the lock ended after %v", took)
		}
		s.Progress()
		want(t, "lock", l.Err(), ErrStalled)
		want(t, "session", s.Err(), ErrStalled)
		synctest.Wait()
		if holders, _ := f.queue("job"); holders != 0 {
			t.Error("the cell was not told")
		}
	})
}

func TestProgressBounds(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		_, err := c.NewSession(t.Context(), WithStall(-1))
		want(t, "session", err, ErrInvalid)
	})
}
