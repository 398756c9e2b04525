package sdk

import (
	"errors"
	"testing"
	"time"
)

// TestDetachedLockCanBeRenewedAndReleasedByAnotherClient checks, for each lock option, that a detached lock outlives its client, that
// another client can renew and release it, and that the stale handle does not affect the next holder.
func TestDetachedLockCanBeRenewedAndReleasedByAnotherClient(t *testing.T) {
	for _, row := range pairOptions {
		if row.option == nil || row.name == "KeepFor" {
			continue
		}
		t.Run(row.name, func(t *testing.T) {
			withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
				ctx := t.Context()
				h := detachFromNewClient(t, f, row.option)
				for range 3 {
					time.Sleep(40 * time.Second)
					ttl, err := c.RenewHandle(ctx, h, time.Second)
					if row.name == "AtMost" {
						wantError(t, "RenewHandle after AtMost", err, ErrNotHolder)
						return
					}
					if err != nil || ttl != time.Minute {
						t.Fatalf("RenewHandle returned the TTL %v and the error %v, want 1m and no error", ttl, err)
					}
				}
				s := mustOpenSession(t, c)
				_, err := s.TryLock(ctx, h.Name())
				wantError(t, "TryLock", err, ErrHeld)
				if wasHeld, err := c.ReleaseHandle(ctx, h); !wasHeld || err != nil {
					t.Fatalf("ReleaseHandle returned wasHeld = %t and the error %v, want true and no error", wasHeld, err)
				}
				next, err := s.TryLock(ctx, h.Name())
				if err != nil {
					t.Fatalf("TryLock after ReleaseHandle: %v", err)
				}
				if p := next.Predecessor(); p.Token != h.Token() || p.Ended != ReasonReleased {
					t.Fatalf("the previous holder has token %d and the end reason %q, want %d and %q",
						p.Token, p.Ended, h.Token(), ReasonReleased)
				}
				checkStale(t, c, h, next)
			})
		})
	}
}

// detachFromNewClient detaches the lock "b" with a TTL of a minute, closes its client, and returns the handle as parsed text.
func detachFromNewClient(t *testing.T, f *fakeCell, opts ...LockOption) Handle {
	t.Helper()
	c, err := Dial(t.Context(), f.clientConfig())
	wantError(t, "Dial", err, nil)
	defer c.Close()
	l, err := mustOpenSession(t, c).Lock(t.Context(), "b", opts...)
	wantError(t, "Lock", err, nil)
	h, err := l.Detach(t.Context(), time.Minute)
	wantError(t, "Detach", err, nil)
	wantError(t, "Unlock", l.Unlock(t.Context()), ErrDetached)
	parsed, err := ParseHandle(h.String())
	if err != nil || parsed != h {
		t.Fatalf("ParseHandle(%v) returned %v and the error %v, want the same handle and no error", h, parsed, err)
	}
	if h.Token() != l.Token() {
		t.Fatalf("the handle has token %d, want the lock's token %d", h.Token(), l.Token())
	}
	return parsed
}

// checkStale checks that a handle can no longer be renewed, and that its release leaves the next holder alone.
func checkStale(t *testing.T, c *Client, h Handle, next *Lock) {
	t.Helper()
	_, err := c.RenewHandle(t.Context(), h, 0)
	wantError(t, "RenewHandle", err, ErrNotHolder)
	if wasHeld, err := c.ReleaseHandle(t.Context(), h); wasHeld || err != nil {
		t.Errorf("ReleaseHandle of a stale handle returned wasHeld = %t and the error %v, want false and no error", wasHeld, err)
	}
	if check, err := c.CheckToken(t.Context(), next.Name(), next.Token()); !check.Current || err != nil {
		t.Errorf("CheckToken of the next holder returned Current = %t and the error %v, want true and no error", check.Current, err)
	}
}

func TestDetachedLockExpiresAfterItsTTL(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		h, began := detachFromNewClient(t, f), time.Now()
		next := mustLock(t, mustOpenSession(t, c), "b")
		if took := time.Since(began).Round(time.Second); took != time.Minute || next.Predecessor().Ended != ReasonExpired {
			t.Errorf("the detached lock ended after %v as %q, want after 1m as %q", took, next.Predecessor().Ended, ReasonExpired)
		}
		checkStale(t, c, h, next)
	})
}

func TestInvalidDetachAndReleaseHandleCallsAreRejected(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		ctx, s := t.Context(), mustOpenSession(t, c)
		first, second := mustLock(t, s, "a"), mustLock(t, s, "b")
		_, err := first.Detach(ctx, time.Minute)
		wantError(t, "Detach beside another lock", err, ErrInvalid)
		wantError(t, "Unlock", errors.Join(first.Unlock(ctx), second.Unlock(ctx)), nil)
		_, err = first.Detach(ctx, time.Minute)
		wantError(t, "Detach after Unlock", err, ErrReleased)
		cached, err := s.Lock(ctx, "b", KeepFor(time.Minute))
		wantError(t, "Lock", err, nil)
		_, err = cached.Detach(ctx, time.Minute)
		wantError(t, "Detach of a cached lock", err, ErrInvalid)
		_, err = c.ReleaseHandle(ctx, Handle{cell: "other", name: "b", session: 1, token: 1})
		wantError(t, "ReleaseHandle in another cell", err, ErrInvalid)
	})
}

// FuzzParseHandle checks that a text is either rejected or the exact encoding of a handle, and that no truncation is accepted.
func FuzzParseHandle(f *testing.F) {
	valid := Handle{cell: "default", name: "deploy", session: 1 << 40, token: 7}.String()
	if _, err := ParseHandle(valid); err != nil {
		f.Fatalf("parsing a valid handle returned %v, want no error", err)
	}
	f.Add(valid)
	f.Add(handlePrefix + "________________________________________________")
	f.Fuzz(func(t *testing.T, text string) {
		h, err := ParseHandle(text)
		if err != nil {
			wantError(t, "ParseHandle", err, ErrInvalid)
			return
		}
		for i := range text {
			if _, err := ParseHandle(text[:i]); !errors.Is(err, ErrInvalid) || h.String() != text {
				t.Fatalf("%q re-encodes as %q, and parsing its first %d bytes gives the error %v, want the same text and ErrInvalid",
					text, h.String(), i, err)
			}
		}
	})
}
