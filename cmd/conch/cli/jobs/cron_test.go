package jobs

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/cmd/conch/crontab"
	"github.com/conch-lock/conch/sdk"
)

func TestCronKeepsLastValidCrontabWhenReloadFails(t *testing.T) {
	a, errs := newCronApp(t, map[string]string{"TZ": "UTC"})
	file := &crontabFile{app: a, path: filepath.Join(t.TempDir(), "crontab")}
	for i, step := range []struct{ text, job, logs string }{
		{"# conch: a\n@daily true", "a", ""},
		{"# conch: a\n@daily true", "a", ""},
		{"# conch: b\n@daily true", "b", "reloaded"},
		{"# conch: c\n@dayly true", "b", "crontab:2: invalid schedule"},
		{"# conch: c\n@dayly true", "b", ""},
		{"", "b", "no such file"},
		{"# conch: b\n@daily true", "b", "reloaded"},
	} {
		err := os.WriteFile(file.path, []byte(step.text), 0o600)
		if step.text == "" {
			err = os.Remove(file.path)
		}
		if err == nil && i == 0 {
			err = file.loadFirst()
		}
		if err != nil {
			t.Fatal(err)
		}
		jobs, isRejected := file.reload()
		if want := !strings.Contains(step.text, "@daily"); isRejected != want {
			t.Errorf("step %d: isRejected = %t, want %t", i, isRejected, want)
		}
		if jobs[0].Name != step.job {
			t.Errorf("step %d: the loaded job is %s, want %s", i, jobs[0].Name, step.job)
		}
		if !strings.Contains(errs.String(), step.logs) {
			t.Errorf("step %d: the log is %q, want %q in it", i, errs, step.logs)
		}
		if step.logs == "" && errs.Len() > 0 {
			t.Errorf("step %d: the log is %q, want it empty", i, errs)
		}
		errs.Reset()
	}
}

func TestCronLogsUnsupportedSettingOnceAndNoticesItsRepair(t *testing.T) {
	a, errs := newCronApp(t, map[string]string{"TZ": "UTC"})
	home := filepath.Join(t.TempDir(), "home")
	file := &crontabFile{app: a, path: home + ".crontab"}
	if err := errors.Join(os.WriteFile(file.path, []byte("HOME="+home+"\n# conch: a\n@daily true"), 0o600), file.loadFirst()); err != nil {
		t.Fatal(err)
	}
	if jobs, isRejected := file.reload(); isRejected || len(jobs[0].Unsupported) != 1 {
		t.Errorf("without HOME, reload = %+v, %t, want an accepted job with one unsupported setting", jobs, isRejected)
	}
	if err := os.Mkdir(home, 0o700); err != nil {
		t.Fatal(err)
	}
	if jobs, _ := file.reload(); jobs[0].Unsupported != nil {
		t.Errorf("with HOME, the job has the unsupported settings %v, want none", jobs[0].Unsupported)
	}
	if strings.Count(errs.String(), "error: HOME") != 1 {
		t.Errorf("the log is %q, want one error about HOME", errs)
	}
}

func TestCronPassesFlagsAndVariablesToJobEnvironment(t *testing.T) {
	a, _ := clitest.NewApp(map[string]string{"INHERITED": "yes", "WORD": "inherited", "CONCH_CELL": "other"})
	a.Cmd = CronCommand()
	a.Global.Register(a.Cmd.Flags())
	if err := a.Cmd.ParseFlags([]string{"--cell", "team", "--endpoints", "127.0.0.1:1"}); err != nil {
		t.Fatal(err)
	}
	got := jobEnvironment(a, &crontab.Job{Variables: []string{"WORD=first", "WORD=second"}})
	slices.Sort(got)
	if want := []string{"CONCH_CELL=team", "CONCH_ENDPOINTS=127.0.0.1:1", "INHERITED=yes", "WORD=second"}; !slices.Equal(got, want) {
		t.Errorf("the job's environment is %q, want %q", got, want)
	}
}

func versionOf(text string) crontabVersion {
	return crontabVersion{sources: []crontabSource{{Text: text}}}
}

// resolveJobs returns the jobs of a crontab, for a conch cron with the given environment.
func resolveJobs(t *testing.T, env map[string]string, text string) []crontab.Job {
	t.Helper()
	a, _ := newCronApp(t, env)
	file := &crontabFile{app: a}
	if problems := file.use(versionOf("CRON_TZ=UTC\n" + text)); problems != nil {
		t.Fatalf("the crontab has the problems %q, want none", problems)
	}
	return file.jobs
}

func TestCronErrorHidesDatabasePasswordGivenToFenceFlag(t *testing.T) {
	a, _ := newCronApp(t, nil)
	file := &crontabFile{app: a}
	got := strings.Join(file.use(versionOf("# conch: a --fence postgres://user:SECRET@host/db\n@daily true")), "\n")
	if !strings.Contains(got, "CONCH_FENCE_URL") || strings.Contains(got, "SECRET") {
		t.Errorf("the crontab's errors are %q, want CONCH_FENCE_URL in them and not the password SECRET", got)
	}
}

func TestCronDerivesDefaultJobFlagsFromScheduleAndExplicitFlags(t *testing.T) {
	for _, c := range []struct {
		text string
		env  map[string]string
		want string
	}{
		{"# conch: a\n@daily", nil, "--leftovers=leave --ttl=5m0s"},
		{"# conch: a --grace 12h\n@daily", nil, "--leftovers=leave --ttl=5m0s"},
		{"# conch: a --grace 1m\n@daily", nil, "--leftovers=leave --ttl=30s"},
		{"# conch: a\n*/10 * * * *", nil, "--leftovers=leave --ttl=1m0s"},
		{"# conch: a\n* * * * *", nil, "--leftovers=leave --ttl=10s"},
		{"# conch: a --retry\n@daily", nil, "--leftovers=leave"},
		{"# conch: a --attempts 2\n@daily", nil, "--leftovers=leave"},
		{"# conch: a --ttl 10s --leftovers end\n@daily", nil, ""},
		{"CONCH_TTL=10s\n# conch: a\n@daily", nil, "--leftovers=leave"},
		{"# conch: a\n@daily", map[string]string{"CONCH_LEFTOVERS": "end"}, "--ttl=5m0s"},
	} {
		if got := strings.Join(resolveJobs(t, c.env, c.text+" true")[0].Defaults, " "); got != c.want {
			t.Errorf("the crontab %q with the environment %v gives the default flags %q, want %q", c.text, c.env, got, c.want)
		}
	}
}

func TestCronJobsShareAConnectionOnlyIfTheirSettingsAreEqual(t *testing.T) {
	for second, want := range map[string]bool{
		"WORD=x\n# conch: b --attempts 2":     true,
		"# conch: b --cell team":              false,
		"CONCH_CREDENTIAL_FILE=b\n# conch: b": false,
		"CONCH_CONFIG=other.toml\n# conch: b": false,
	} {
		jobs := resolveJobs(t, nil, "# conch: a\n@daily true\n"+second+"\n@hourly true")
		if got := jobs[0].Connection == jobs[1].Connection; got != want {
			t.Errorf("with the job %q and a job without settings: connection shared = %t, want %t", second, got, want)
		}
	}
}

func TestCronJobCellComesFromJobFlagThenCrontabThenCronFlag(t *testing.T) {
	a, _ := newCronApp(t, map[string]string{"TZ": "UTC", "CONCH_CELL": "inherited"})
	a.Global.Cell = "flag"
	file := &crontabFile{app: a}
	file.use(versionOf("# conch: a\n@daily true\nCONCH_CELL=file\n# conch: b\n@daily true\n# conch: c --cell default\n@daily true"))
	var got []string
	for _, job := range file.jobs {
		got = append(got, job.Cell)
	}
	if want := []string{"flag", "file", ""}; !slices.Equal(got, want) {
		t.Errorf("the cells of the jobs a, b and c are %q, want %q", got, want)
	}
}

func TestCronLogsOnceWhichClusterItUses(t *testing.T) {
	for _, c := range []struct{ flags, text, want string }{
		{"", "# conch: a", "using the cluster of this machine's node at 127.0.0.1:7654; a replica that uses another cluster runs"},
		{"--endpoints 127.0.0.1:1,127.0.0.1:2", "# conch: a", "using the cluster at 127.0.0.1:1,127.0.0.1:2\n"},
		{"--endpoints 127.0.0.1:1", "CONCH_ENDPOINTS=127.0.0.1:2\n# conch: a --cell b", "using cell b of the cluster at 127.0.0.1:2\n"},
	} {
		a, errs := clitest.NewApp(nil)
		a.Cmd, a.Dial = CronCommand(), sdk.Dial // The client connects with its first request, and sends none.
		a.Global.Register(a.Cmd.Flags())
		if err := a.Cmd.ParseFlags(strings.Fields(c.flags)); err != nil {
			t.Fatal(err)
		}
		connector := &cronConnector{app: a}
		for range 2 {
			conn, err := connector.connect(&resolveJobs(t, nil, c.text+"\n@daily true")[0])
			if err != nil {
				t.Fatal(err)
			}
			conn.Close()
		}
		if strings.Count(errs.String(), c.want) != 1 {
			t.Errorf("with the crontab %q and the flags %q, the log is %q, want %q in it exactly once", c.text, c.flags, errs, c.want)
		}
	}
}

func TestSharedFlockFileFailsOnlyTheCheckOfUnnamedCrontab(t *testing.T) {
	const text = "# conch: dump\n@daily flock /run/db dump\n# conch: import\n@daily flock /run/db import\n"
	const message = `line 2 also passes "/run/db" to flock`
	for _, test := range []struct {
		file         crontabFile
		fails, warns bool
	}{
		{crontabFile{isCheck: true}, true, false},
		{crontabFile{}, false, true},
		{crontabFile{isCheck: true, name: "shop"}, false, false},
	} {
		a, errs := newCronApp(t, map[string]string{"TZ": "UTC"})
		a.In, test.file.app, test.file.path = strings.NewReader(text), a, "-"
		err := test.file.loadFirst()
		if (err != nil) != test.fails || strings.Contains(errs.String(), message) != (test.fails || test.warns) {
			t.Errorf("with the name %q and isCheck %t, the error is %v and the log is %q, want a failure: %t, a warning: %t",
				test.file.name, test.file.isCheck, err, errs, test.fails, test.warns)
		}
	}
}
