//go:build unix

package crontab

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/testenv"
)

// makeTree runs a script in a new directory, which becomes the working directory. The directory "d" in it has the crontab "app".
func makeTree(t *testing.T, script string) {
	t.Helper()
	dir := t.TempDir()
	t.Chdir(dir)
	script = "umask 022; chmod go-w . ..; mkdir d; touch d/app; " + script
	if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		t.Fatalf("%s failed with %v: %s", script, err, out)
	}
}

func expectError(t *testing.T, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("got the error %v, want %q", err, want)
	}
}

func TestDirectoryHasTheFilesThatDebiansCronReads(t *testing.T) {
	makeTree(t, `mkdir d/..2026 d/sub; touch d/..2026/Map_1 d/.hidden d/app.dpkg-old d/app~; mkfifo d/pipe d/pipe.x
for name in billing.cron .hidden app.dpkg-old app~ '#app#' app.rpmsave app.ucf-dist app.bak-2026-01-02 app.save.1 app.disabled; do
	printf 'A=1\n 0 3 * * * root bill\n' >"d/$name"
done
echo 5 files have jobs. >d/README.md; echo '#0 3 * * * root bill' >d/retired.cron; ln -s missing d/link.cron
ln -s ..2026 d/..data; ln -s ..data/Map_1 d/Map_1`)
	paths, skipped, err := ListDirectory("d")
	expectError(t, err, "")
	if want := []string{"d/Map_1", "d/app"}; !slices.Equal(paths, want) {
		t.Errorf("the files are %q, want %q", paths, want)
	}
	if want := []SkippedFile{{"d/billing.cron", true}, {"d/pipe", false}, {"d/sub", false}}; !slices.Equal(skipped, want) {
		t.Errorf("the skipped files are %v, want %v", skipped, want)
	}
}

func TestDirectoryIsRejectedIfOthersCanChangeIt(t *testing.T) {
	for script, want := range map[string]string{
		"chmod g+w d/app": "d/app is writable by other users",
		"chmod o+w d/app": "d/app is writable by other users",
		"chmod o+w d":     "/d is writable by other users",
		"chmod o+w .":     "is writable by other users",
		"chmod 1777 .":    "",
		"mkdir -m 755 x; touch x/f; ln -s ../x/f d/f":                                       "",
		"mkdir -m 777 x; touch x/f; ln -s ../x/f d/f":                                       "/x is writable by other users",
		"mkdir -m 777 x; ln -s $PWD/d/app x/f; ln -s $PWD/x/f d/f":                          "/x is writable by other users",
		"mkdir -p x/y; touch x/f; chmod o+w x/f; ln -s x/y l; touch f; ln -s ../l/../f d/f": "/x/f is writable by other users",
		"ln -s missing d/f": "d/f: no such file",
	} {
		t.Run(script, func(t *testing.T) {
			makeTree(t, script)
			_, _, err := ListDirectory("d")
			expectError(t, err, want)
		})
	}
}

func TestDirectoryIsRejectedIfAnotherUserOwnsPartOfIt(t *testing.T) {
	testenv.RequireRoot(t, "gives files to another user")
	for _, script := range []string{"chown 1 d/app", "chown 1 d", "ln -s app d/f; chown -h 1 d/f"} {
		t.Run(script, func(t *testing.T) {
			makeTree(t, script)
			_, _, err := ListDirectory("d")
			expectError(t, err, "belongs to user 1")
		})
	}
}

func TestFileThatSystemsCronAlsoReadsIsRejected(t *testing.T) {
	makeTree(t, "mkdir cron.d; touch cron.d/shop cron.d/old.disabled system d/b; ln -s ../d/b cron.d/b; ln -s cron.d link")
	cron := SystemCron{Directory: "cron.d", Others: []string{"sys*"}, PIDFiles: []string{"pid"}}
	expectError(t, cron.CheckNotShared("d", "d/b", "system"), "")
	expectError(t, cron.CheckNotShared("link"), "cron.d belongs to the system's cron")
	if err := os.WriteFile("pid", fmt.Appendln(nil, os.Getpid()), 0o600); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		"d/app": "", "cron.d/old.disabled": "", "d/b": "cron.d/b", "link/shop": "cron.d/shop", "system": "lines of system",
	} {
		expectError(t, cron.CheckNotShared(path), want)
	}
}
