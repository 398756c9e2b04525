package backup

import (
	"io"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
)

// inlineLoop runs functions immediately.
type inlineLoop struct{}

func (inlineLoop) Do(f func()) error {
	f()
	return nil
}
func (inlineLoop) Done() <-chan struct{} { return nil }

func TestDeniedBackupReleasesItsSnapshot(t *testing.T) {
	m := smallCell(t)
	var source Source
	b := source.Open(t.Context(), inlineLoop{}, m, Describe(m, "conch", machine.DefaultCell, "n1"), func() *api.Error {
		return &api.Error{Message: "denied"}
	})
	size, err := b.WriteTo(io.Discard)
	if size != 0 {
		t.Errorf("the denied backup wrote %d bytes, want 0", size)
	}
	if want := "backup aborted: denied"; err == nil || err.Error() != want {
		t.Errorf("the denied backup ended with the error %v, want %q", err, want)
	}
	if n := len(source.open); n != 0 {
		t.Errorf("%d backups still hold a snapshot after the denial, want 0", n)
	}
}
