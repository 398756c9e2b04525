//go:build unix

package certificates

import (
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/testenv"
)

func TestRenewKeepsOwnerAndGroupOfCertificateFile(t *testing.T) {
	testenv.RequireRoot(t, "it gives a file to another user")
	const owner, group = 12345, 23456
	dir := t.TempDir()
	ca, err := OpenCA(dir, "clients", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if err := ca.IssueClient("bob", time.Hour); err != nil {
		t.Fatal(err)
	}
	renew := func() string {
		renewed, err := Renew(dir, 0, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		return renewed[0].File
	}
	if err := os.Chown(renew(), owner, group); err != nil {
		t.Fatal(err)
	}
	var stat syscall.Stat_t
	if err := syscall.Stat(renew(), &stat); err != nil {
		t.Fatal(err)
	}
	if stat.Uid != owner {
		t.Errorf("the renewed file has the owner %d, want %d", stat.Uid, owner)
	}
	if stat.Gid != group {
		t.Errorf("the renewed file has the group %d, want %d", stat.Gid, group)
	}
}
