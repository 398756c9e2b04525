package sdk

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
)

func wantLoss(t *testing.T, what string, err, reason error) {
	t.Helper()
	wantError(t, what, err, reason)
	wantError(t, what, err, ErrLost)
}

func wantNoLoss(t *testing.T, what string, err, reason error) {
	t.Helper()
	wantError(t, what, err, reason)
	if errors.Is(err, ErrLost) {
		t.Errorf("%s: the error %q matches ErrLost, want no loss", what, err)
	}
}

func TestEveryLossOfLockMatchesErrLostAndItsReason(t *testing.T) {
	for kind, opts := range map[string][]LockOption{"plain": nil, "cached": {KeepFor(MaxKeepFor)}} {
		for reason, cause := range map[error]func(*testing.T, *fakeCell, *Client, *Lock) error{
			ErrBroken: func(_ *testing.T, f *fakeCell, _ *Client, l *Lock) error {
				f.withLock(func() { f.breakLock(l.Name(), "test") })
				return nil
			},
			ErrSessionEnded: func(t *testing.T, _ *fakeCell, c *Client, l *Lock) error {
				return operatorOf(c).EndSession(t.Context(), l.Session().ID(), "test")
			},
			ErrSessionExpired: func(_ *testing.T, f *fakeCell, _ *Client, _ *Lock) error {
				f.disconnectAll()
				return nil
			},
		} {
			withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
				s := mustOpenSession(t, c)
				wantError(t, "the first Unlock", mustLock(t, s, "a", opts...).Unlock(t.Context()), nil)
				l := mustLock(t, s, "a", opts...)
				inner, err := s.Lock(l.Context(), "a", Reentrant())
				wantError(t, "the nested Lock", err, nil)
				wantError(t, "the fault", cause(t, f, c, l), nil)
				<-l.Done()
				wantLoss(t, "Err of a "+kind+" lock", l.Err(), reason)
				wantLoss(t, "the context of a "+kind+" lock", context.Cause(l.Context()), reason)
				wantLoss(t, "a nested lock under a "+kind+" lock", inner.Err(), reason)
				wantLoss(t, "Unlock of a "+kind+" lock", l.Unlock(t.Context()), reason)
				if _, ok := l.Err().(*Error); !ok {
					t.Errorf("the reason has the type %T, want *Error", l.Err())
				}
			})
		}
	}
}

func TestEndThatHolderAskedForIsNoLoss(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s, other := mustOpenSession(t, c), mustOpenSession(t, c)
		released, closed := mustLock(t, s, "released"), mustLock(t, s, "closed")
		resigned, transferred := mustLead(t, s, "resigned", ""), mustLead(t, s, "transferred", "")
		next := campaignInBackground(t, other, "transferred", "")
		ctx := t.Context()
		err := errors.Join(released.Unlock(ctx), resigned.Resign(ctx), transferred.Transfer(ctx, other.ID()), s.Close(ctx))
		wantError(t, "the calls that end the grants", err, nil)
		<-next
		wantNoLoss(t, "a released lock", released.Err(), ErrReleased)
		wantNoLoss(t, "a leader that resigned", resigned.Err(), ErrResigned)
		wantNoLoss(t, "a leader that transferred", transferred.Err(), ErrTransferred)
		wantNoLoss(t, "the lock of a closed session", closed.Err(), ErrSessionClosed)
	})
}

func TestWaiterOfExpiredSessionHasLostNothing(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		mustLock(t, mustOpenSession(t, c), "awaited")
		s := mustOpenSession(t, c)
		held := mustLock(t, s, "held")
		time.AfterFunc(time.Second, f.disconnectAll)
		_, err := s.Lock(t.Context(), "awaited")
		wantNoLoss(t, "the waiter", err, ErrSessionExpired)
		wantNoLoss(t, "the session", s.Err(), ErrSessionExpired)
		wantLoss(t, "the held lock", held.Err(), s.Err())
	})
}

func TestDoReportsLossWhateverItsFunctionReturns(t *testing.T) {
	for result, of := range map[string]func(*Lock) error{
		"nil":                 func(*Lock) error { return nil },
		"its own error":       func(*Lock) error { return errors.New("interrupted") },
		"the lock's error":    (*Lock).Err,
		"the session's error": func(l *Lock) error { return l.Session().Err() },
	} {
		withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
			err := c.Do(t.Context(), "a", func(ctx context.Context, _ Token) error {
				f.disconnectAll()
				<-ctx.Done()
				l, _ := HeldLock(ctx)
				return of(l)
			})
			wantLoss(t, "Do with a function that returns "+result, err, ErrSessionExpired)
			wantEqual(t, "the number of times that the message has the reason", strings.Count(err.Error(), "no response"), 1)
		})
	}
}

func TestEndOfMaximumHoldTimeIsLoss(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		l := mustLead(t, mustOpenSession(t, c), "e", "", AtMost(time.Second))
		<-l.Done()
		wantLoss(t, "the leadership", l.Err(), ErrHoldExpired)
	})
}
