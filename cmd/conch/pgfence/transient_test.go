package pgfence

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/conch-lock/conch/testkit/bubble"
)

func TestOutageIsTransientAndWrongSetupIsNot(t *testing.T) {
	for cause, want := range map[error]bool{
		io.ErrUnexpectedEOF: true,
		&pgconn.PgError{Code: "57P03", Message: "starting up"}:      true,
		&pgconn.PgError{Code: "28P01", Message: "wrong password"}:   true,
		&pgconn.PgError{Code: "3D000", Message: "no such database"}: false,
		&pgconn.PgError{Code: undefinedFunction}:                    false,
		&tls.CertificateVerificationError{}:                         false,
	} {
		if got := IsTransient(markIfTransient(explainQueryError(cause, "public"), cause)); got != want {
			t.Errorf("IsTransient = %t after %v, want %t", got, cause, want)
		}
	}
}

func TestAdvanceRetriesAnOutageForAMinuteAndAWrongSetupNever(t *testing.T) {
	for cause, want := range map[error]time.Duration{
		io.ErrUnexpectedEOF:                                                   AdvanceTimeout,
		pgconn.ErrReadOnlyConnection:                                          AdvanceTimeout,
		&pgconn.PgError{Code: "57P03"}:                                        AdvanceTimeout,
		&pgconn.PgError{Code: "08P01", Message: "server conn crashed?"}:       AdvanceTimeout,
		&pgconn.PgError{Code: "08P01", Message: "no such database: shop"}:     0,
		&pgconn.PgError{Code: "08P01", Message: "SASL authentication failed"}: 0,
		&pgconn.PgError{Code: "28P01"}:                                        0,
		&pgconn.PgError{Code: "ZC001"}:                                        0,
		errors.New("server refused TLS connection"):                           0,
		errors.Join(io.EOF, x509.UnknownAuthorityError{}):                     0,
	} {
		bubble.Test(t, func(t *testing.T) {
			began, failure := time.Now(), markIfTransient(cause, cause)
			err := retry(t.Context(), time.Hour, func(string) {}, func(_, _ context.Context) error { return failure })
			if took := time.Since(began); took != want || !errors.Is(err, failure) {
				t.Errorf("retry returned %v after %v, want %v after %v", err, took, cause, want)
			}
		})
	}
}

func TestCallersWaitLimitsOnlyTheRetriesOfAnOutage(t *testing.T) {
	type attempt func(ctx, connectCtx context.Context) error
	down, blocked := markIfTransient(io.EOF, io.EOF), markIfTransient(errors.New("blocked"), &pgconn.PgError{Code: "ZC006"})
	fail := func(err error) attempt { return func(_, _ context.Context) error { return err } }
	// after returns an attempt that takes time to connect, and then time for its statements.
	after := func(connecting, running time.Duration, result error) attempt {
		return func(ctx, connectCtx context.Context) error {
			select {
			case <-time.After(connecting):
			case <-connectCtx.Done():
				return transientError{error: connectCtx.Err()}
			}
			select {
			case <-time.After(running):
				return result
			case <-ctx.Done():
				return transientError{error: ctx.Err()}
			}
		}
	}
	const wait, slow = 3 * time.Second, 20 * time.Second
	for name, test := range map[string]struct {
		wait     time.Duration
		attempts []attempt // the last attempt repeats
		want     error
		wantTime time.Duration
	}{
		"try":                       {0, []attempt{fail(down)}, down, 0},
		"wait":                      {wait, []attempt{fail(down)}, down, wait},
		"a retry hangs":             {wait, []attempt{fail(down), after(time.Hour, 0, nil)}, down, wait},
		"slow first attempt":        {0, []attempt{after(slow, slow, nil)}, nil, 2 * slow},
		"takeover":                  {0, []attempt{fail(blocked)}, blocked, AdvanceTimeout},
		"takeover after an outage":  {wait, []attempt{fail(down), after(0, slow, blocked), fail(nil)}, nil, slow + 3*minRetryDelay},
		"outage after the takeover": {0, []attempt{fail(blocked), fail(down)}, down, minRetryDelay},
	} {
		bubble.Test(t, func(t *testing.T) {
			began, count := time.Now(), 0
			err := retry(t.Context(), test.wait, func(string) {}, func(ctx, connectCtx context.Context) error {
				count++
				return test.attempts[min(count, len(test.attempts))-1](ctx, connectCtx)
			})
			if took := time.Since(began); took != test.wantTime || !errors.Is(err, test.want) {
				t.Errorf("%s: retry returned %v after %v, want %v after %v", name, err, took, test.want, test.wantTime)
			}
		})
	}
}
