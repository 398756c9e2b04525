package cli

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/crontab"
)

// checkCrontab runs conch cron --check on a text, without a cluster.
func checkCrontab(text string, flags ...string) outcome {
	a, out, errs := runner(nil, nil, map[string]string{"TZ": "UTC"})
	a.In = strings.NewReader(text)
	code := a.Run(append([]string{"cron", "--check", "-"}, flags...))
	return outcome{code, out.String(), errs.String()}
}

func TestCronCheck(t *testing.T) {
	const text = `MAILTO=ops
# conch: ls --grace "2 hours"
@hourly true
CRON_TZ=Europe/Berlin
# conch: db/backup --attempts 3 --keep-stderr
30 2 * * sun date +\%F
# conch: tokyo --tz Asia/Tokyo
0 9 1 * * true
`
	invalid := "# conch: a --atempts 3\n@daily true\n@daily true\n"
	golden(t, "cron.txt", transcript("cron --check -", checkCrontab(text))+
		transcript("cron --check - -o json", checkCrontab(text, "-o", "json"))+
		transcript("cron --check -", checkCrontab(invalid))+
		transcript("cron --check - -o json", checkCrontab(invalid, "-o", "json")))
}

func TestCronChecksTheFlagsOfAJob(t *testing.T) {
	for lines, want := range map[string]string{
		"# conch: a --at-most 1h --ttl 30s --cell team": "",
		"# conch: a --at-most 1":                        "for seconds",
		"# conch: a --ttl 1ms":                          "--ttl must be between",
		"# conch: a --attempts 0":                       "--attempts must be at least 1",
		"# conch: a --every 24h":                        "remove --every",
		"# conch: a --cron @daily":                      "remove --cron",
		"# conch: a --help":                             "remove --help",
		"# conch: a --":                                 "only flags may follow the name",
		"# conch: the nightly backup":                   `only flags may follow the name, got "nightly backup"`,
		"# conch: a --endpoints nowhere:x":              "nowhere:x",
		"CONCH_GRACE=soon\n# conch: a":                  `CONCH_GRACE="soon"`,
		"TZ=Mars/Base\n# conch: a":                      `TZ: unknown time zone "Mars/Base"`,
		"SHELL=/no/shell\n# conch: a":                   "SHELL must be a program",
		"# conch: a\n@daily root /bin/true\n# conch: b": `"root" is a user and not a program`,
	} {
		got := checkCrontab(lines + "\n@daily true\n")
		if (got.code == exitUsage) != (want != "") || (got.code == 0) != (want == "") || !strings.Contains(got.err, want) {
			t.Errorf("%q: exit code %d, %s; want %q", lines, got.code, got.err, want)
		}
	}
}

func TestCronKeepsTheLastValidFile(t *testing.T) {
	a, _, errs := runner(nil, nil, map[string]string{"TZ": "UTC"})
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
	a, _, errs := runner(nil, nil, map[string]string{"INHERITED": "yes", "WORD": "inherited", "CONCH_CELL": "other"})
	if code := a.Run([]string{"cron", "--check", os.DevNull, "--cell", "team", "--endpoints", "127.0.0.1:1"}); code != 0 {
		t.Fatal(errs)
	}
	got := a.jobEnvironment(&crontab.Job{Variables: []string{"WORD=first", "WORD=second"}})
	slices.Sort(got)
	if want := []string{"CONCH_CELL=team", "CONCH_ENDPOINTS=127.0.0.1:1", "INHERITED=yes", "WORD=second"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
