//go:build unix

package disk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/testkit/testenv"
)

// TestFilesCreatedByRootGetDirectoryOwner checks that a node that runs as the owner of a directory can use the files that root creates
// there.
func TestFilesCreatedByRootGetDirectoryOwner(t *testing.T) {
	testenv.RequireRoot(t, "it creates files for other users")
	const conch = 65532
	dir := t.TempDir()
	if err := os.Chown(dir, conch, conch); err != nil {
		t.Fatal(err)
	}
	f, err := OS{}.Create(filepath.Join(dir, "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	l, err := OS{}.Lock(filepath.Join(dir, "lock"))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if err := (OS{}).MkdirAll(filepath.Join(dir, "a", "b")); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"file", "lock", "a", "a/b"} {
		info, err := os.Stat(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		if owner := info.Sys().(*syscall.Stat_t); owner.Uid != conch || owner.Gid != conch {
			t.Errorf("%s belongs to %d:%d, want %d:%d", name, owner.Uid, owner.Gid, conch, conch)
		}
	}
}

// TestFilesCreatedByRootGetOwnerOfDataDirectoryNotOfItsParent checks that a data directory can be inside a directory of a third user, such
// as a home directory or a mount point.
func TestFilesCreatedByRootGetOwnerOfDataDirectoryNotOfItsParent(t *testing.T) {
	testenv.RequireRoot(t, "it creates files for other users")
	const ann, conch = 65531, 65532
	for _, owner := range []int{conch, 0} {
		home := t.TempDir()
		dir := filepath.Join(home, "data")
		must(t, os.Mkdir(dir, 0o700))
		must(t, os.Chown(dir, owner, owner))
		must(t, os.Chown(home, ann, ann))
		must(t, OS{}.MkdirAll(filepath.Join(dir, "a", "b")))
		f, err := OS{}.Create(filepath.Join(dir, "a", "part"))
		must(t, err)
		must(t, f.Close())
		must(t, OS{}.Rename(filepath.Join(dir, "a", "part"), filepath.Join(dir, "a", "file")))
		l, err := OS{}.Lock(filepath.Join(dir, "lock"))
		must(t, err)
		must(t, l.Close())
		for _, name := range []string{"lock", "a", "a/b", "a/file"} {
			info, err := os.Stat(filepath.Join(dir, name))
			must(t, err)
			if uid, gid := ownerOf(info); uid != owner || gid != owner {
				t.Errorf("%s belongs to %d:%d, want the directory's owner, %d:%d", name, uid, gid, owner, owner)
			}
		}
		if _, err := (OS{}).Open(filepath.Join(dir, "none", "file")); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("Open in a missing directory = %v, want %v", err, fs.ErrNotExist)
		}
	}
}

// TestRootUserDoesNotFollowLinksOutOfAnotherUsersDirectory checks that the owner of a directory cannot use links to make root access other
// files.
func TestRootUserDoesNotFollowLinksOutOfAnotherUsersDirectory(t *testing.T) {
	testenv.RequireRoot(t, "it opens files in another user's directory")
	const conch = 65532
	outside, dir := t.TempDir(), t.TempDir()
	secret := filepath.Join(outside, "secret")
	must(t, os.WriteFile(secret, []byte("root's"), 0o600))
	must(t, os.Mkdir(filepath.Join(dir, "real"), 0o700))
	for name, to := range map[string]string{"file": secret, "lock": secret, "folder": outside, "inside": "real"} {
		must(t, os.Symlink(to, filepath.Join(dir, name)))
	}
	must(t, os.Link(secret, filepath.Join(dir, "hard")))
	must(t, os.Chown(dir, conch, conch))
	for what, err := range map[string]error{
		"open": func() error {
			_, err := OS{}.Open(filepath.Join(dir, "file"))
			return err
		}(),
		"lock": func() error {
			_, err := OS{}.Lock(filepath.Join(dir, "lock"))
			return err
		}(),
		"create": func() error {
			_, err := OS{}.Create(filepath.Join(dir, "folder", "new"))
			return err
		}(),
		"remove": OS{}.Remove(filepath.Join(dir, "folder", "secret")),
		"rename": OS{}.Rename(filepath.Join(dir, "folder", "secret"), filepath.Join(dir, "folder", "other")),
		"mkdir":  OS{}.MkdirAll(filepath.Join(dir, "folder", "new")),
	} {
		if err == nil || !strings.Contains(err.Error(), "as root, conch does not follow") {
			t.Errorf("%s through a link that leaves the directory returned the error %v, want an error with %q",
				what, err, "as root, conch does not follow")
		}
	}
	for _, name := range []string{"file", "hard"} { // A new file replaces the link.
		f, err := OS{}.Create(filepath.Join(dir, name))
		must(t, err)
		write(t, f, "new", 0)
		must(t, f.Close())
	}
	l, err := OS{}.Lock(filepath.Join(dir, "hard"))
	must(t, err)
	must(t, l.Close())
	b, err := os.ReadFile(secret)
	must(t, err)
	info, err := os.Stat(secret)
	must(t, err)
	if uid, _ := ownerOf(info); string(b) != "root's" || uid != 0 {
		t.Errorf("the file outside the directory contains %q and belongs to user %d, want \"root's\" and user 0", b, uid)
	}
	if names, err := os.ReadDir(outside); err != nil || len(names) != 1 {
		t.Errorf("ReadDir of the outside directory returned %v and the error %v, want only the original file and no error", names, err)
	}
}
