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

	"github.com/conch-lock/conch/internal/testing/bubble"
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
		io.ErrUnexpectedEOF:            advanceTimeout,
		pgconn.ErrReadOnlyConnection:   advanceTimeout,
		&pgconn.PgError{Code: "57P03"}: advanceTimeout,
		&pgconn.PgError{Code: "08P01", Message: "server conn crashed?"}:       advanceTimeout,
		&pgconn.PgError{Code: "08P01", Message: "no such database: shop"}:     0,
		&pgconn.PgError{Code: "08P01", Message: "SASL authentication failed"}: 0,
		&pgconn.PgError{Code: "28P01"}:                                        0,
		&pgconn.PgError{Code: "ZC001"}:                                        0,
		errors.New("server refused TLS connection"):                           0,
		errors.Join(io.EOF, x509.UnknownAuthorityError{}):                     0,
	} {
		bubble.Test(t, func(t *testing.T) {
			began, failure := time.Now(), markIfTransient(cause, cause)
			err := retry(t.Context(), func(string) {}, func(context.Context) error { return failure })
			if took := time.Since(began); took != want || !errors.Is(err, failure) {
				t.Errorf("retry returned %v after %v, want %v after %v", err, took, cause, want)
			}
		})
	}
}
