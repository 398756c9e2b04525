package pgfence

import (
	"crypto/tls"
	"io"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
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
		if got := IsTransient(markIfTransient(explainQueryError(cause), cause)); got != want {
			t.Errorf("IsTransient = %t after %v, want %t", got, cause, want)
		}
	}
}
