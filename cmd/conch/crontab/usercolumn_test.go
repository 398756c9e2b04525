package crontab

import (
	"fmt"
	"strings"
	"testing"
)

func TestLineOfDirectoryHasUserColumn(t *testing.T) {
	for line, want := range map[string]string{
		"0 3 * * * backup\t/bin/job a":    `"backup" runs "/bin/job a"`,
		"@daily sync root sync":           `"sync" runs "root sync"`,
		"@daily php artisan schedule:run": `"php" runs "artisan schedule:run", unsupported: the user does not exist`,
		"@daily /bin/job a":               "a user must precede the command",
		"@daily root":                     "a user must precede the command",
		"@daily root # nothing":           "the command is missing",
	} {
		file := ParseSource(Source{Crontab: "shop", Text: line, HasUserColumn: true}, testMachine{})
		got := fmt.Sprint(append(file.Errors, file.Warnings...))
		if got == "[]" {
			got = fmt.Sprintf("%q runs %q", file.Jobs[0].User, file.Jobs[0].Command)
		}
		for _, u := range file.Unsupported {
			got += ", unsupported: " + u.Cause
		}
		if got != want && (file.Errors == nil || !strings.Contains(got, want)) {
			t.Errorf("%q gives %s, want %s", line, got, want)
		}
	}
}

func TestFirstWordThatIsUserAndProgramGetsWarning(t *testing.T) {
	for command, warns := range map[string]bool{
		"sync pg_dump shop | gzip": true, "sync /bin/job": true,
		"sync": false, "sync -f /srv": false, "sync && true": false, "/bin/sync /srv": false,
	} {
		file := Parse(line("job", nightly, command), testMachine{})
		if got := fmt.Sprint(file.Warnings); strings.Contains(got, "both a user and a program") != warns || len(file.Jobs) != 1 {
			t.Errorf("%q gives %d jobs and the warnings %s, want one job, and a warning: %t", command, len(file.Jobs), got, warns)
		}
	}
}

func TestLinesThatShareFlockFileAreFound(t *testing.T) {
	for _, test := range []struct {
		first, second string
		isShared      bool
	}{
		{"flock /run/db dump", "/usr/bin/flock -w 60 /run/db import", true},
		{"flock /run/a dump", "flock /run/b import", false},
		{"flock /run/a dump; flock /run/a import", "true", false},
		{"cd /srv/a && flock lock dump", "flock /srv/a/lock import", true},
		{"cd /srv/a && flock lock dump", "cd /srv/b && flock lock dump", false},
	} {
		problems := FindSharedFlockFiles(jobsOf(t, line("a", nightly, test.first)+line("b", nightly, test.second)))
		if (len(problems) == 1) != test.isShared {
			t.Errorf("%q and %q have the problems %v, want a problem: %t", test.first, test.second, problems, test.isShared)
		}
	}
}

func FuzzParseUserColumn(f *testing.F) {
	f.Add("A=1\n# conch: a\n0 3 * * * backup\t/bin/job %in\n@daily root flock -w 1 /a b\n@daily \u00a0root #")
	f.Fuzz(func(t *testing.T, text string) {
		for _, j := range ParseSource(Source{Crontab: "shop", Text: text, HasUserColumn: true}, testMachine{}).Jobs {
			if j.User == "" || j.Command == "" {
				t.Fatalf("a job has the user %q and the command %q, want both", j.User, j.Command)
			}
		}
	})
}
