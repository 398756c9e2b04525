//go:build unix

package jobs

import (
	"bytes"
	"errors"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/crontab"
)

// newNamedDirectory returns an empty directory as a named crontab, its log, and a function that writes a file of the directory. In the
// file's text, USER stands for the user of the test.
func newNamedDirectory(t *testing.T) (file *crontabFile, log *bytes.Buffer, write func(name, text string)) {
	a, log := newCronApp(t, map[string]string{"TZ": "UTC"})
	dir := t.TempDir()
	self, err := user.Current()
	if err := errors.Join(err, os.Chmod(dir, 0o700), os.Chmod(filepath.Dir(dir), 0o700)); err != nil {
		t.Fatal(err)
	}
	return &crontabFile{app: a, path: dir, name: "shop"}, log, func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(strings.ReplaceAll(text, "USER", self.Username)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func expectReload(t *testing.T, file *crontabFile, wantJobs int, wantRejected bool) []crontab.Job {
	t.Helper()
	jobs, isRejected := file.reload()
	if len(jobs) != wantJobs || isRejected != wantRejected {
		t.Fatalf("reload returned %d jobs and isRejected %t, want %d and %t: %q",
			len(jobs), isRejected, wantJobs, wantRejected, file.logged)
	}
	return jobs
}

func TestNamedCrontabCanBeSwitchedOff(t *testing.T) {
	const line = "0 3 * * * USER bill\n"
	file, _, write := newNamedDirectory(t)
	if err := file.loadFirst(); err != nil {
		t.Fatalf("the empty directory is rejected with %v, want it accepted", err)
	}
	for _, off := range []string{"#" + line, "# conch: bill\n0 3 31 2 * USER bill\n", ""} {
		write("billing", line)
		expectReload(t, file, 1, false)
		write("billing", off)
		expectReload(t, file, 0, false)
	}
	write("billing", line)
	expectReload(t, file, 1, false)
	if err := os.RemoveAll(file.path); err != nil {
		t.Fatal(err)
	}
	expectReload(t, file, 1, true)
}

func TestDateThatNeverComesIsAnErrorOnlyWithoutCrontabName(t *testing.T) {
	a, _ := newCronApp(t, map[string]string{"TZ": "UTC"})
	const text = "# conch: bill --attempts 3\n0 3 31 2 * bill\n"
	if got := (&crontabFile{app: a}).use(versionOf(text)); !strings.Contains(strings.Join(got, ""), "never due") {
		t.Errorf("the unnamed crontab has the errors %q, want never due", got)
	}
	for _, invalid := range []string{"0 3 32 2 * bill", "0 3 31 13 * bill", "61 3 31 2 * bill", "@never bill"} {
		source := crontabSource{Crontab: "shop", Text: invalid}
		if got := (&crontabFile{app: a, name: "shop"}).use(crontabVersion{sources: []crontabSource{source}}); got == nil {
			t.Errorf("the named crontab %q is accepted, want an invalid schedule", invalid)
		}
	}
	if jobs := resolveNamedJobs(t, "UTC", text+"@daily report"); len(jobs) != 1 || jobs[0].Flags != nil {
		t.Errorf("the named crontab has the jobs %+v, want only the second line, without the flags of the first", jobs)
	}
}

func TestFileThatIsSkippedForItsNameAlertsAndFailsCheck(t *testing.T) {
	file, log, write := newNamedDirectory(t)
	write("shop", "@daily USER sell\n")
	write("shop.dpkg-old", "@daily USER sell\n")
	if err := file.loadFirst(); err != nil || log.Len() > 0 {
		t.Fatalf("beside a leftover, the error is %v and the log is %q, want neither", err, log)
	}
	write("billing.cron", "@daily USER bill\n")
	write("stock", "@daily USER count\n")
	if got := expectReload(t, file, 2, false)[0].Unsupported; len(got) != 1 || !strings.Contains(got[0].Cause, "billing.cron") {
		t.Errorf("the first job has the unsupported settings %v, want one for billing.cron", got)
	}
	log.Reset()
	check := &crontabFile{app: file.app, path: file.path, name: file.name, isCheck: true}
	if err := check.loadFirst(); err == nil || !strings.Contains(log.String(), "billing.cron: error:") {
		t.Errorf("the check returned %v and printed %q, want an error about billing.cron", err, log)
	}
	write("billing.cron", "#@daily USER bill\n")
	if got := expectReload(t, file, 2, false)[0].Unsupported; got != nil {
		t.Errorf("without a skipped job, the first job has the unsupported settings %v, want none", got)
	}
}

func TestSchedulerDoesNotStartIfAllJobsAreInSkippedFiles(t *testing.T) {
	file, log, write := newNamedDirectory(t)
	write("billing.cron", "@daily USER bill\n")
	if err := file.loadFirst(); err == nil || !strings.Contains(log.String(), "billing.cron: error:") {
		t.Errorf("the first load returned %v and printed %q, want an error about billing.cron", err, log)
	}
}

// resolveNamedJobs returns the jobs of a named crontab on a machine with the given time zone.
func resolveNamedJobs(t *testing.T, zone, text string) []crontab.Job {
	t.Helper()
	a, _ := newCronApp(t, map[string]string{"TZ": zone})
	a.In = strings.NewReader(text)
	file := &crontabFile{app: a, path: "-", name: "shop"}
	if err := file.loadFirst(); err != nil {
		t.Fatalf("the crontab %q is rejected: %v", text, a.Err)
	}
	return file.jobs
}

func TestTimeZoneVariableOfNamedCrontabReachesOnlyTheCommand(t *testing.T) {
	for _, c := range []struct{ lines, zone, former string }{
		{"", "Europe/Rome", ""},
		{"TZ=Asia/Tokyo", "Europe/Rome", "Asia/Tokyo"},
		{"TZ=:Asia/Tokyo", "Europe/Rome", "Asia/Tokyo"},
		{"TZ=", "Europe/Rome", "UTC"},
		{"TZ=Europe/Berlin", "Europe/Rome", ""},
		{"TZ=JST-9", "Europe/Rome", ""},
		{"TZ=Asia/Tokyo\nCRON_TZ=UTC", "UTC", ""},
		{"TZ=Asia/Tokyo\n# conch: a --tz UTC", "UTC", ""},
	} {
		job := resolveNamedJobs(t, "Europe/Rome", c.lines+"\n@daily true")[0]
		if got := job.Schedule.Zone.String(); got != c.zone || job.FormerZone != c.former {
			t.Errorf("with %q, the zone is %s and the former zone is %q, want %s and %q", c.lines, got, job.FormerZone, c.zone, c.former)
		}
		if got := callVariables(&job); slices.ContainsFunc(got, func(entry string) bool { return strings.HasPrefix(entry, "TZ=") }) {
			t.Errorf("with %q, the call has the variables %q, want no TZ", c.lines, got)
		}
	}
}
