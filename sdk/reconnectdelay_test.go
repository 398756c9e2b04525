package sdk

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// askForLongestSpread makes the client of a session believe that its node has very many clients.
func askForLongestSpread(s *Session) {
	s.table.mu.Lock()
	defer s.table.mu.Unlock()
	s.table.conns.current.reconnectSpread = time.Hour
}

func TestReconnectDelayIsCappedBySessionTTLAndNodeSilence(t *testing.T) {
	for _, tc := range []struct {
		name                string
		ttl, silence, limit time.Duration // a TTL of 0 opens no session
	}{
		{name: "short TTL", ttl: time.Second, limit: 400 * time.Millisecond},
		{name: "long TTL", ttl: time.Hour, limit: maxReconnectSpread},
		{name: "silent node", ttl: time.Hour, silence: 5500 * time.Millisecond, limit: time.Second},
		{name: "no session"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			withFakeCell(t, nil, func(t *testing.T, _ *fakeCell, c *Client) {
				if tc.ttl != 0 {
					mustOpenSession(t, c, WithTTL(tc.ttl))
				}
				c.mu.Lock()
				defer c.mu.Unlock()
				failed := &conn{reconnectSpread: time.Hour, quorum: quorumCheck{confirmedAt: c.cfg.Now() - tc.silence}}
				var longest time.Duration
				for range 100 {
					longest = max(longest, c.conns.reconnectDelayLocked(failed))
				}
				if longest > tc.limit || longest < tc.limit/2 {
					t.Errorf("the longest reconnect delay is %v, want %v to %v", longest, tc.limit/2, tc.limit)
				}
			})
		})
	}
}

func TestUnlockOrCloseSkipsReconnectDelay(t *testing.T) {
	for name, release := range map[string]func(context.Context, *Client, *Session, *Lock) error{
		"Unlock":        func(ctx context.Context, _ *Client, _ *Session, l *Lock) error { return l.Unlock(ctx) },
		"Session.Close": func(ctx context.Context, _ *Client, s *Session, _ *Lock) error { return s.Close(ctx) },
		"Client.Close":  func(_ context.Context, c *Client, _ *Session, _ *Lock) error { return c.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			for range 10 { // The delay is random.
				withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
					s := mustOpenSession(t, c)
					lock, err := s.Lock(t.Context(), "x")
					if err != nil {
						t.Fatal(err)
					}
					time.Sleep(minStableConnTime)
					askForLongestSpread(s)
					f.killNode("n1:1")
					synctest.Wait()

					began := time.Now()
					err = release(t.Context(), c, s, lock)
					holders, _ := f.queueSizes("x")
					wantError(t, name, err, nil)
					wantEqual(t, "holders after "+name, holders, 0)
					wantEqual(t, "the duration of "+name, time.Since(began), 0)
				})
			}
		})
	}
}

func TestReleaseInFlightSkipsReconnectDelay(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := mustOpenSession(t, c)
		lock, err := s.Lock(t.Context(), "x")
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(minStableConnTime)
		askForLongestSpread(s)
		f.withLock(func() { f.nodes["n1:1"].dropsTraffic = true })
		unlocked := make(chan error)
		go func() { unlocked <- lock.Unlock(t.Context()) }()
		synctest.Wait()

		began := time.Now()
		f.killNode("n1:1")
		if err := <-unlocked; err != nil || time.Since(began) != 0 {
			t.Errorf("Unlock returned %v after %v, want no error and no delay", err, time.Since(began))
		}
	})
}

func TestReconnectDelayIsNotReportedAsOutage(t *testing.T) {
	for range 20 { // The delay is random.
		withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
			s := mustOpenSession(t, c)
			watch := logWatch(t, c)
			time.Sleep(minStableConnTime)
			askForLongestSpread(s)
			f.killNode("n1:1")
			watch.expectLines(t, maxStaleness)

			askForLongestSpread(s)
			f.killNode("n3:1")
			f.killNode("n2:1")
			watch.expectLines(t, maxReconnectSpread+disconnectDelay, "disconnected")
		})
	}
}
