package jobs

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/cmd/conch/crontab"
)

// Two tokens with the form that a URL requires.
var (
	firstToken  = "conch_" + strings.Repeat("a", 16) + "_" + strings.Repeat("a", 52) + "_aaaaaaa"
	secondToken = strings.ReplaceAll(firstToken, "a", "b")
)

// newCronApp returns the App of a conch cron that has read the given environment, and its standard error.
func newCronApp(t *testing.T, env map[string]string) (*app.App, *bytes.Buffer) {
	t.Helper()
	a, errs := clitest.NewApp(env)
	a.Cmd = CronCommand()
	a.Global.Register(a.Cmd.Flags())
	if err := a.ApplyEnvironment(a.Cmd); err != nil {
		t.Fatal(err)
	}
	return a, errs
}

func TestLaterCrontabVariableOverridesURL(t *testing.T) {
	inherited, other := "CONCH_URL=conch://:"+firstToken+"@a/team", "CONCH_URL=conch://:"+secondToken+"@b"
	a, _ := newCronApp(t, map[string]string{"CONCH_URL": strings.TrimPrefix(inherited, "CONCH_URL="), "CONCH_ENDPOINTS": "a:7654"})
	for variables, want := range map[string]string{
		"":                                 inherited,
		"CONCH_CREDENTIAL_FILE=f":          "CONCH_CREDENTIAL_FILE=f CONCH_URL=conch://a/team",
		"CONCH_CELL=x":                     "CONCH_CELL=x CONCH_URL=conch://:" + firstToken + "@a",
		"CONCH_URL=conch://b":              "CONCH_URL=conch://b",
		"CONCH_ENDPOINTS=conch://b":        "CONCH_URL=conch://b",
		"CONCH_URL= CONCH_ENDPOINTS=b:1":   "CONCH_ENDPOINTS=b:1 CONCH_URL=",
		"CONCH_ENDPOINTS=c:1 " + other:     other,
		other + " CONCH_CREDENTIAL_FILE=f": "CONCH_CREDENTIAL_FILE=f CONCH_URL=conch://b",
	} {
		if got := strings.Join(jobEnvironment(a, &crontab.Job{Variables: strings.Fields(variables)}), " "); got != want {
			t.Errorf("with the variables %q, the call has the environment %q, want %q", variables, got, want)
		}
	}
}

func TestJobsWithDifferentTokensShareNoConnection(t *testing.T) {
	jobs := resolveJobs(t, map[string]string{"CONCH_URL": "conch://:" + firstToken + "@a/team"},
		"# conch: a\n@daily true\nCONCH_URL=conch://:"+secondToken+"@a/team\n# conch: b\n@daily true\n")
	if jobs[0].Connection == jobs[1].Connection {
		t.Errorf("both jobs have the connection %s, want one for each token", jobs[0].Connection)
	}
	if jobs[1].Cell != "team" {
		t.Errorf("the job has the cell %q, want the cell of its URL, team", jobs[1].Cell)
	}
}

func TestSchedulerOnlyWarnsOfTokenInWorldReadableCrontab(t *testing.T) {
	a, errs := newCronApp(t, map[string]string{"TZ": "UTC"})
	file := &crontabFile{app: a, path: filepath.Join(t.TempDir(), "crontab")}
	if err := os.WriteFile(file.path, []byte("CONCH_URL=conch://:"+firstToken+"@a\n# conch: a\n@daily true\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(file.path, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := file.loadFirst(); err != nil || len(file.jobs) != 1 {
		t.Fatalf("the scheduler loaded %d jobs, error %v, want 1 job", len(file.jobs), err)
	}
	if !strings.Contains(errs.String(), "warning: the file contains an access token") {
		t.Errorf("the log is %q, want a warning about the token", errs)
	}
}
