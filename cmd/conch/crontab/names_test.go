package crontab

import (
	"slices"
	"strings"
	"testing"
)

// parseNamed returns the jobs of the crontab shop/web, or its first error.
func parseNamed(text string) (jobs []Job, problem string) {
	file := ParseSource(Source{Crontab: "shop/web", Path: "crontab", Text: text}, testMachine{})
	if file.Errors != nil {
		return nil, file.Errors[0].Text
	}
	if err := NameJobs(file.Jobs); err != nil {
		return nil, err.Error()
	}
	return file.Jobs, ""
}

// labelsOf returns the labels of a valid crontab's jobs.
func labelsOf(t *testing.T, text string) (labels []string) {
	t.Helper()
	jobs, problem := parseNamed(text)
	if problem != "" {
		t.Fatalf("the crontab %q is rejected with %q, want it accepted", text, problem)
	}
	for _, job := range jobs {
		labels = append(labels, strings.TrimPrefix(job.Name, "shop/web/"))
	}
	return labels
}

// TestDerivedNamesNeverChange pins the names, because other names would cost every job its history at an upgrade.
func TestDerivedNamesNeverChange(t *testing.T) {
	got := labelsOf(t, "@daily dump\n@daily sync 1\n@daily sync 2\n@hourly twin\n@hourly twin\n")
	if want := []string{"4003", "4048", "2503", "ebec", "ebec-2"}; !slices.Equal(got, want) {
		t.Errorf("the labels are %q, want %q", got, want)
	}
}

func TestEditKeepsOrChangesDerivedName(t *testing.T) {
	for _, c := range []struct {
		edit, before, after string // the last job is compared
		keepsName           bool
	}{
		{"release path", "@daily /srv/20270104/dump", "@daily /srv/3f9c2ab/dump", true},
		{"schedule", "@daily dump", "@hourly dump", true},
		{"variable and position", "@daily dump", "A=b\n@daily other\n@daily dump", true},
		{"label of a similar line", "@daily sync 1\n@daily sync 2", "# conch: one\n@daily sync 1\n@daily sync 2", true},
		{"removal of one of three similar lines", "@daily sync 1\n@daily sync 2\n@daily sync 3", "@daily sync 1\n@daily sync 3", true},
		{"argument", "@daily dump --few", "@daily dump --many", false},
		{"input", "@daily mail root %few", "@daily mail root %many", false},
	} {
		before, after := labelsOf(t, c.before), labelsOf(t, c.after)
		if keepsName := before[len(before)-1] == after[len(after)-1]; keepsName != c.keepsName {
			t.Errorf("%s: the labels change from %q to %q, want that the last is kept: %t", c.edit, before, after, c.keepsName)
		}
	}
}

func TestUserEntersDerivedName(t *testing.T) {
	jobs := []Job{{Crontab: "shop/web", Command: "dump", User: "root"}, {Crontab: "shop/web", Command: "dump", User: "backup"}}
	if err := NameJobs(jobs); err != nil {
		t.Fatal(err)
	}
	if strings.HasPrefix(jobs[1].Name, jobs[0].Name) {
		t.Errorf("the names are %s and %s, want different hashes", jobs[0].Name, jobs[1].Name)
	}
}

func TestCommentsLabelJobs(t *testing.T) {
	derived := labelsOf(t, "@daily dump")[0]
	for text, want := range map[string]string{
		"# conch: nightly --attempts 2\n@daily dump":                 "nightly",
		"#Ansible: nightly dump\n@daily dump":                        "nightly dump",
		"# Puppet Name: nightly\nPATH=/bin\n@daily dump":             "nightly",
		"#Ansible: other\n# conch: nightly\n@daily dump":             "nightly",
		"# conch: nightly\n# 2 hours long\n@daily dump":              "nightly",
		"#Ansible: db/nightly\n@daily dump":                          derived,
		"#Ansible: None\n@daily dump\n#Ansible: None\n@daily other":  derived,
		"#Ansible: taken\n@daily dump\n# conch: taken\n@daily other": derived,
		"#Ansible: disabled\n#@daily other\n@daily dump":             derived,
		"# conch: disabled --retry\n#@daily other\n@daily dump":      derived,
		"@daily dump\n# conch: " + derived + "\n@daily other":        derived + "-2",
	} {
		if got := labelsOf(t, text)[0]; got != want {
			t.Errorf("the first label of %q is %q, want %q", text, got, want)
		}
	}
}

func TestNamedCrontabIsRejected(t *testing.T) {
	for text, want := range map[string]string{
		"# conch: db/dump\n@daily dump":                     "without a slash",
		"# conch: a\n@daily dump\n# conch: a\n@daily other": "already used",
		"@reboot dump": "@reboot",
		strings.Repeat("@daily dump\n", MaxJobs+1):           "more than 1000 jobs",
		"# conch: a\n@daily conch once shop/web/a -- ./dump": "already holds its own lock",
	} {
		if _, problem := parseNamed(text); !strings.Contains(problem, want) {
			t.Errorf("the crontab %.60q has the error %q, want one with %q", text, problem, want)
		}
	}
}

func TestFlockFilesAreFound(t *testing.T) {
	for command, want := range map[string][]string{
		"flock /run/a dump": {"/run/a"},
		"cd /srv && /usr/bin/flock -xn /run//a -c 'dump'":         {"/run/a"},
		"flock -w 30 -E 0 /run/a dump; flock -nw 5 /run/b load":   {"/run/a", "/run/b"},
		`nice flock --timeout 5 --wait=3 -- "/run/my lock" dump`:  {"/run/my lock"},
		`sh -c 'flock -n $LOCKS/a dump' && flock ${LOCKS}/a load`: {"/run/lock/a"},
		"flock $HOME/a dump": {"${HOME}/a"},
		"(flock -n 9 || exit 1; dump) 9>/run/a 2>/dev/null": {"/run/a"},
		"flock -n 9":      nil,
		"flock --version": nil,
		"/srv/flock/run.sh now; myflock /run/a; echo flocks /tmp/": nil,
	} {
		job := Job{Command: command, Variables: []string{"LOCKS=/run/lock"}}
		if got := job.FlockFiles(); !slices.Equal(got, want) {
			t.Errorf("the flock files of %q are %q, want %q", command, got, want)
		}
	}
}

func FuzzNamedCrontabHasUniqueNames(f *testing.F) {
	f.Add("#Ansible: a\n@daily flock -n /run/a sync 1\n# conch: b\n@daily sync 2\n@daily sync 2\n")
	f.Fuzz(func(t *testing.T, text string) {
		jobs, _ := parseNamed(text)
		seen := map[string]bool{}
		for _, job := range jobs {
			job.FlockFiles()
			if err := checkLabel("shop/web", strings.TrimPrefix(job.Name, "shop/web/")); err != nil || seen[job.Name] {
				t.Fatalf("line %d has the name %q (error %v), want a valid and unique name", job.Line, job.Name, err)
			}
			seen[job.Name] = true
		}
	})
}
