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
	if size, err := b.WriteTo(io.Discard); size != 0 || err == nil || err.Error() != "backup aborted: denied" {
		t.Errorf("got %d bytes and the error %v, want no data and a denial", size, err)
	}
	if n := len(source.open); n != 0 {
		t.Errorf("%d backups still pin the state", n)
	}
}
