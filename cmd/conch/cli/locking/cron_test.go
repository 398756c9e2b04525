package locking

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/cmd/conch/crontab"
)

func TestCronKeepsTheLastValidFile(t *testing.T) {
	a, errs := clitest.NewApp(map[string]string{"TZ": "UTC"})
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
		jobs := file.reload()
		if jobs[0].Name != step.job || !strings.Contains(errs.String(), step.logs) || (step.logs == "" && errs.Len() > 0) {
			t.Errorf("step %d: got job %s and the log %q", i, jobs[0].Name, errs)
		}
		errs.Reset()
	}
}

func TestCronPassesItsSettingsOn(t *testing.T) {
	a, _ := clitest.NewApp(map[string]string{"INHERITED": "yes", "WORD": "inherited", "CONCH_CELL": "other"})
	a.Cmd = CronCommand()
	a.Global.Register(a.Cmd.Flags())
	if err := a.Cmd.ParseFlags([]string{"--cell", "team", "--endpoints", "127.0.0.1:1"}); err != nil {
		t.Fatal(err)
	}
	got := jobEnvironment(a, &crontab.Job{Variables: []string{"WORD=first", "WORD=second"}})
	slices.Sort(got)
	if want := []string{"CONCH_CELL=team", "CONCH_ENDPOINTS=127.0.0.1:1", "INHERITED=yes", "WORD=second"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
