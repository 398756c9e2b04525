package machine

import (
	"testing"

	"github.com/conch-lock/conch/coordinator/rbac"
)

// The authentication mode of a cell and the maximum quota are read back from the stored rows.
func TestCellAuthModeAndMaxQuotaSurviveSnapshotReload(t *testing.T) {
	l := newDirectoryDriver(t)
	number := l.mustChange(&ChangeCell{Change: CreateCell, Name: "team"}).Number
	for i, mode := range []rbac.Mode{rbac.On, rbac.Off} {
		quota := uint64(1-i) * MinQuota
		l.applyOp(&NoteAuthMode{Number: number, Mode: mode})
		l.applyOp(&Configure{SetsMaxCellQuota: true, MaxCellQuota: quota})
		r := &replica{m: l.m}
		r.reloadSnapshot(t)
		l.m = r.m
		if got := l.m.Directory().Find(number).AuthMode(); got != mode || l.m.MaxCellQuota() != quota {
			t.Errorf("after loading a snapshot, the cell's authentication mode is %v and the maximum quota %d, want %v and %d",
				got, l.m.MaxCellQuota(), mode, quota)
		}
	}
}
