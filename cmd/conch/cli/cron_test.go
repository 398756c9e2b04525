package cli

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
)

// checkCrontab runs conch cron --check on a text, without a cluster.
func checkCrontab(text string, flags ...string) commandResult {
	a, out, errs := newTestApp(nil, nil, map[string]string{"TZ": "UTC"})
	a.In = strings.NewReader(text)
	code := runCommandLine(a, append([]string{"cron", "--check", "-"}, flags...))
	return commandResult{code, out.String(), errs.String()}
}

func TestCronCheckOutputMatchesGoldenFile(t *testing.T) {
	const text = `HOME=/
RANDOM_DELAY=5
# conch: ls --grace "2 hours"
@hourly true
CRON_TZ=Europe/Berlin
# conch: db/backup --attempts 3 --keep-stderr
30 2 * * sun date +\%F
# conch: tokyo --tz Asia/Tokyo
0 9 1 * * true
`
	invalid := "# conch: a --atempts 3\n@daily true\n@daily true\n"
	checkGolden(t, "cron.txt", formatTranscript("cron --check -", checkCrontab(text))+
		formatTranscript("cron --check - -o json", checkCrontab(text, "-o", "json"))+
		formatTranscript("cron --check -", checkCrontab(invalid))+
		formatTranscript("cron --check - -o json", checkCrontab(invalid, "-o", "json")))
}

func TestCronCheckValidatesJobFlagsAndVariables(t *testing.T) {
	for lines, want := range map[string]string{
		"# conch: a --at-most 1h --ttl 30s --cell team": "",
		"# conch: a --at-most 1":                        "for seconds",
		"# conch: a --ttl 1ms":                          "--ttl must be between",
		"# conch: a --attempts 0":                       "--attempts must be at least 1",
		"# conch: a --every 24h":                        "remove --every",
		"# conch: a --cron @daily":                      "remove --cron",
		"# conch: a --cron-dir /":                       "remove --cron-dir",
		"# conch: a --timeout 2s":                       "use --at-most",
		"CONCH_TIMEOUT=2s\n# conch: a":                  "",
		"HOME=/no/home\n# conch: a":                     "-:1: error: HOME is not an accessible directory",
		"MAILTO=a b\n# conch: a":                        "-:1: error: MAILTO is not a list of addresses",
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
		wantCode := 0
		if want != "" {
			wantCode = app.ExitUsage
		}
		checkExit(t, "cron --check of "+lines, got, wantCode, want)
	}
}

func TestCronRejectsInvalidCommandLineFlags(t *testing.T) {
	for flags, want := range map[string]string{
		"--check --max-running 1": "",
		"--check --max-running 0": "--max-running must be at least 1",
		"--check --run a":         "--check and --run cannot be used together",
		"--run b":                 `has no job "b"`,
	} {
		a, _, errs := newTestApp(nil, nil, map[string]string{"TZ": "UTC"})
		a.In = strings.NewReader("# conch: a\n@daily true\n")
		code := runCommandLine(a, strings.Fields("cron - "+flags))
		wantCode := 0
		if want != "" {
			wantCode = app.ExitUsage
		}
		checkExit(t, "cron "+flags, commandResult{code: code, err: errs.String()}, wantCode, want)
	}
}

func TestCronCheckWarnsOfMisspelledVariable(t *testing.T) {
	got := checkCrontab("CONCH_ENDPOINTS=a:1\nCONCH_ENDPOINT=a:1\nCONCH_MY_OWN=1\n# conch: a\n@daily true\n")
	if want := "conch: -:2: warning: CONCH_ENDPOINT has no effect: did you mean CONCH_ENDPOINTS?\n"; got.code != 0 || got.err != want {
		t.Errorf("cron --check: got %v, want exit code 0 and the stderr %q", got, want)
	}
}
