package crontab

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"
	"unicode/utf16"

	"github.com/conch-lock/conch/sdk/once"
)

// testMachine has the users root, backup and sync, of which sync is also a program. It knows the flags other than --bad,
// and finds sendmail unless the file sets PATH.
type testMachine struct{}

func (testMachine) CheckSpelling(string) error { return nil }

func (testMachine) IsDirectory(path string) bool { return path == "/srv" }

func (testMachine) CheckSendmail(j *Job) error {
	if _, ok := j.Variable("PATH"); ok {
		return errors.New("no sendmail")
	}
	return nil
}

func (testMachine) IsUser(name string) bool {
	return slices.Contains([]string{"root", "backup", "sync"}, name)
}

func (testMachine) OwnUser() string { return "root" }

func (m testMachine) CheckUser(name string) error {
	if !m.IsUser(name) {
		return errors.New("the user does not exist")
	}
	return nil
}

func (testMachine) IsProgram(_ *Job, name string) bool {
	return slices.Contains([]string{"/bin/sh", "/bin/bash", "sync"}, name)
}

func (testMachine) Resolve(j *Job) error {
	if slices.Contains(j.Flags, "--bad") {
		return errors.New("unknown flag")
	}
	name, _ := j.Variable("CRON_TZ")
	zone, err := time.LoadLocation(cmp.Or(name, "UTC"))
	if err == nil {
		j.Schedule, err = once.ParseCron(j.Expression, zone)
	}
	return err
}

const sample = `# Nightly jobs
GREETING = "  two words "
# conch: db/backup --attempts 3 --label 'team=data base' # a remark
30 2 * * 1-5 pg_dump app >/srv/$(date +\%F).sql
GREETING=später
SHELL=/bin/bash

# conch: report
# This job is slow.
@daily sync && look 'a\\b'  file
`

func parseBytes(t *testing.T, raw string) File {
	t.Helper()
	text, err := Read(strings.NewReader(raw))
	if err != nil {
		t.Fatal(err)
	}
	file := Parse(text, testMachine{})
	for i := range file.Jobs {
		file.Jobs[i].Schedule = once.Schedule{}
	}
	return file
}

func inUTF16(order binary.AppendByteOrder, text string) string {
	var raw []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		raw = order.AppendUint16(raw, unit)
	}
	return string(raw)
}

func TestParseGivesSameResultAcrossEncodingsAndLineEndings(t *testing.T) {
	want := File{Jobs: []Job{
		{
			Name: "db/backup", Flags: []string{"--attempts", "3", "--label", "team=data base"}, Line: 4,
			Expression: "30 2 * * 1-5", Command: "pg_dump app >/srv/$(date +%F).sql", Variables: []string{"GREETING=  two words"},
		},
		{
			Name: "report", Flags: []string{}, Line: 10, Expression: "@daily", Command: `sync && look 'a\b'  file`,
			Variables: []string{"GREETING=  two words", "GREETING=später", "SHELL=/bin/bash"},
		},
	}}
	want.Notes = []Problem{
		{2, "as in cron, the value of GREETING loses its final blanks, and a second pair of quotes"},
		{10, `as in cron, the shell gets \ for each \\`},
	}
	with := func(old, new string) string { return strings.ReplaceAll(sample, old, new) }
	for name, raw := range map[string]string{
		"plain":                 sample,
		"CRLF":                  with("\n", "\r\n"),
		"CRLF converted twice":  with("\n", "\r\r\n"),
		"CR":                    with("\n", "\r"),
		"no final newline":      strings.TrimSuffix(sample, "\n"),
		"Ctrl-Z":                sample + "\x1a",
		"byte-order mark":       "\ufeff" + sample,
		"concatenated files":    with("SHELL", "\ufeffSHELL"),
		"UTF-16LE":              inUTF16(binary.LittleEndian, with("\n", "\r\n")),
		"UTF-16BE":              inUTF16(binary.BigEndian, sample),
		"Latin-1 in a comment":  with("Nightly", "N\xe4chtliche"),
		"indented and trailing": with("\n", " \t\n    "),
		"aligned columns":       with("30 2 * * 1-5 ", "30\t2   *\t* 1-5\t\t"),
		"no-break spaces":       with("30 2 * * 1-5 ", "30\u00a02\u00a0* * 1-5\u00a0"),
		"compact comments":      with("# conch: ", "#conch:"),
		"capitalized comments":  with("# conch: ", "#  Conch : "),
	} {
		if got := parseBytes(t, raw); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: Parse = %+v, want %+v", name, got, want)
		}
	}
}

// TestParseReportsErrorsAndWarnings replaces lines 2 and 3 of a valid file with invalid ones, and checks the reported problems.
func TestParseReportsErrorsAndWarnings(t *testing.T) {
	const name, job = "# conch: b\n", "0 3 * * * true"
	parse := func(lines string) File { return parseBytes(t, "# title\n"+lines+"\n# conch: a\n"+job) }
	got := parse(name + job)
	if len(got.Jobs) != 2 {
		t.Fatalf("the valid file has %d jobs, want 2; errors: %v", len(got.Jobs), got.Errors)
	}
	if got.Errors != nil {
		t.Fatalf("the valid file has the errors %v, want none", got.Errors)
	}
	if got.Warnings != nil {
		t.Fatalf("the valid file has the warnings %v, want none", got.Warnings)
	}
	for _, tt := range []struct{ lines, want string }{
		{"\n" + job, `error 3: the job has no name: name the whole file with --crontab-name NAME, or put "# conch: NAME"`},
		{name, `error 2: job "b" has no schedule and command`},
		{"# conch: a\n" + job, `error 4: the name "a" is already used in line 2`},
		{"# conch:\n" + job, "error 2: the job's name is missing"},
		{"# conch: --retry\n" + job, "error 2: the job's name is missing"},
		{"# conch: " + strings.Repeat("n", 2000) + "\n" + job, "error 2: a job's name must be 1 to"},
		{"# conch: b --label 'x\n" + job, "error 2: the closing quote ' is missing"},
		{"# conch: b –retry\n" + job, "error 2: unexpected character '–'"},
		{"# conch: b\xe4\n" + job, "error 2: unexpected character '\ufffd'"},
		{"# conch: b --bad\n" + job, `error 2: job "b": unknown flag`},
		{name + "0 3 * * *", "error 3: the command is missing"},
		{name + "0 3 * * * # later", "error 3: the command is missing"},
		{name + "0 3 * * /bin/job now", `error 3: invalid schedule "0 3 * * /bin/job"`},
		{name + "0 0 30 2 * true", "error 3: invalid schedule \"0 0 30 2 *\": never due"},
		{name + "@reboot true", "error 3: invalid schedule \"@reboot\": @reboot has no due time"},
		{name + "0 0 3 * * * true", `error 3: the command starts with "*", which looks like a sixth field`},
		{name + "0 0 3 * * MON-FRI true", `error 3: the command starts with "MON-FRI"`},
		{name + "0 3 * * * 2030 true", `error 3: the command starts with "2030"`},
		{name + "0 3 * * * backup /bin/job", `error 3: "backup" is a user and not a program: remove the user column`},
		{name + "0 3 * * * date +%F", `error 3: cron ends a command at %: write \% instead`},
		{name + `0 3 * * * echo "100% done"`, "error 3: cron ends a command at %"},
		{name + "0 3 * * * echo $(date -d 1 %F)", "error 3: cron ends a command at %"},
		{name + "0 3 * * * rm -r /srv/%old", "error 3: cron ends a command at %"},
		{name + "0 3 * * * curl http://host/a%20b", "error 3: cron ends a command at %"},
		{name + "0 3 * * * %text", "error 3: cron ends a command at %"},
		{name + "0 3 * * * mail joe%Hello", "warning 3: as in cron, % ends the command"},
		{name + `0 3 * * * true \`, "error 3: a crontab has no continuation lines"},
		{name + "0 3 * * * /usr/bin/conch once b --every 24h -- true", "error 3: the job already holds its own lock"},
		{name + "0 3 * * * cd /srv && nice conch once b --every 24h -- true", "error 3: the job already holds its own lock"},
		{name + job + strings.Repeat("x", MaxLineBytes), "error 3: the line is longer than 16 KiB"},
		{"A=\x00", "error 2: the line contains a NUL byte"},
		{"m h dom mon dow command", "error 2: expected a job such as"},
		{"export A=1", `error 2: a crontab is not a shell script: remove "export"`},
		{`A="x" # remark`, `error 2: the value of A must end with the quote "`},
		{"SHELL=/bin/bash -e", "error 2: SHELL must be a program"},
		{"CRON_TZ=Europe/Rom", `error 2: CRON_TZ: unknown time zone "Europe/Rom"`},
		{name + "#" + job, `warning 2: job "b" is commented out`},
		{"LOGNAME=app", "warning 2: LOGNAME has no effect"},
		{"MAILTO=ops", ""},
		{"MAILTO=-x\n" + name + job, "unsupported 2: MAILTO is not a list of addresses"},
		{"PATH=/bin\nMAILTO=ops", "unsupported 3: no sendmail"},
		{"PATH=/bin\nMAILTO=ops\nMAILTO=", ""},
		{"MAILFROM=Cron <a@b>", "warning 2: MAILFROM has no effect"},
		{"PATH=$PATH:/opt/bin", "warning 2: $ and ~ are not expanded in the value of PATH"},
		{"A=1 # remark", "warning 2: the text from # on is part of the value of A"},
		{"A=“x”", "warning 2: the value of A starts with a typographic quote"},
		{"TZ=Asia/Tokyo", "warning 2: unlike in cron, TZ also applies to the schedules"},
		{name + "0 3 * * * echo “x”", "warning 3: the command has a typographic quote"},
		{`MAILTO=""` + "\nA='$x'\nTZ=UTC\nCRON_TZ=UTC", ""},
		{name + `0 3 * * * /bin/find . -exec rm {} \\;`, ""},
		{name + `0 3 * * * /bin/find . -exec date +\%F \;`, ""},
		{"HOME=/srv", ""},
		{"HOME=/missing", "unsupported 2: HOME is not an accessible directory"},
		{name + "0 3 * * * deploy /srv/job --all", `warning 3: "deploy" is not a command on this machine`},
		{name + "0 3 * * * www-data\tsync", `warning 3: "www-data" is not a command`},
		{name + "0 3 * * * deploy cd /srv && ./job", `warning 3: "deploy" is not a command`},
		{name + "0 3 * * * deploy [ -x /srv/job ] && /srv/job", `warning 3: "deploy" is not a command`},
		{name + "0 3 * * * deploy (sync)", `warning 3: "deploy" is not a command`},
		{name + "0 3 * * * deploy MODE=fast sync", `warning 3: "deploy" is not a command`},
		{name + "0 3 * * * deploy sync; sync", `warning 3: "deploy" is not a command`},
		{name + "0 3 * * * deploy --all", ""},
		{name + "0 3 * * * deploy >/dev/null", ""},
		{name + "0 3 * * * sync -f /srv", ""},
		{name + "0 3 * * * cd /srv", ""},
		{name + "0 3 * * * exec sync", ""},
		{name + "0 3 * * * if sync; then sync; fi", ""},
		{name + "0 3 * * * MODE=fast sync", ""},
		{name + "0 3 * * * . /etc/profile; sync", ""},
		{name + "0 3 * * * backup", ""},
		{name + "0 3 * * * conch once other --every 24h --join -- true", ""},
	} {
		file, got := parse(tt.lines), []string(nil)
		for _, e := range file.Errors {
			got = append(got, fmt.Sprintf("error %d: %s", e.Line, e.Text))
		}
		for _, u := range file.Unsupported {
			got = append(got, fmt.Sprintf("unsupported %d: %s", u.Line, u.Cause))
		}
		for _, w := range file.Warnings {
			got = append(got, fmt.Sprintf("warning %d: %s", w.Line, w.Text))
		}
		if len(got) != min(len(tt.want), 1) || !strings.HasPrefix(strings.Join(got, ""), tt.want) {
			t.Errorf("Parse of %.80q reported the problems %q, want %s", tt.lines, got,
				map[bool]string{true: "none", false: fmt.Sprintf("one that starts with %q", tt.want)}[tt.want == ""])
		}
	}
}

func TestCommandAndInputAreUnescapedAsInCron(t *testing.T) {
	for text, want := range map[string][2]string{
		`echo a\\b \\\\ \x \%  `: {`echo a\b \\ \x %`, ""},
		`echo a\\`:               {`echo a\`, ""},
		`cat \\%a`:               {`cat \`, "a\n"},
		`cat %a\\b\%%c `:         {"cat ", "a\\\\b%\nc \n"},
		`cat%a%`:                 {"cat", "a\n"},
		`cat%`:                   {"cat", ""},
	} {
		file := parseBytes(t, "# conch: a\n@daily "+text)
		if len(file.Jobs) != 1 || [2]string{file.Jobs[0].Command, file.Jobs[0].Input} != want {
			t.Errorf("Parse of %q = %+v, want the command and input %q", text, file, want)
		}
	}
}

func TestParseEnforcesSizeLimits(t *testing.T) {
	repeat := func(n int, format string) (text string) {
		for i := range n {
			text += fmt.Sprintf(format, i)
		}
		return text
	}
	for format, limit := range map[string]int{"# conch: j%d\n* * * * * true\n": MaxJobs, "V%d=x\n": MaxVariables} {
		within, beyond := parseBytes(t, repeat(limit, format)), parseBytes(t, repeat(limit+1, format))
		if within.Errors != nil {
			t.Errorf("Parse of %d entries like %q reported the errors %v, want none", limit, format, within.Errors)
		}
		if len(beyond.Errors) != 1 || !strings.Contains(beyond.Errors[0].Text, "more than 1000") {
			t.Errorf("Parse of %d entries like %q reported the errors %v, want one with \"more than 1000\"", limit+1, format, beyond.Errors)
		}
	}
	if got := parseBytes(t, repeat(100, "nonsense %d\n")); len(got.Errors) != maxProblems {
		t.Errorf("100 invalid lines gave %d errors, want the limit of %d", len(got.Errors), maxProblems)
	}
	if _, err := Read(strings.NewReader(strings.Repeat("#", MaxFileBytes))); err != nil {
		t.Errorf("Read of a file of exactly MaxFileBytes returned %v, want no error", err)
	}
	_, err := Read(strings.NewReader(strings.Repeat("#", MaxFileBytes+1)))
	if err == nil || !strings.Contains(err.Error(), "larger than 1 MiB") {
		t.Errorf("Read of an oversized file returned %v, want \"larger than 1 MiB\"", err)
	}
}

// FuzzParse checks that every problem has a line, that an accepted job can be passed to a process, and that line ends do not matter.
func FuzzParse(f *testing.F) {
	f.Add(sample)
	f.Add("MAILTO=a,-b\nHOME=\"'x' \"\n# conch: a\n@daily cat \\\\%a\\%%")
	f.Add("# conch: a 'b\n0 0 3 * * ? root x %\\\nA='\r\nCRON_TZ=\n#conch:c\n#1")
	f.Fuzz(func(t *testing.T, text string) {
		file, lines := Parse(text, testMachine{}), lineEnd.Split(text, -1)
		for _, p := range slices.Concat(file.Errors, file.Warnings, file.Notes) {
			if p.Line < 1 || p.Line > len(lines) {
				t.Fatalf("the problem %+v has a line outside 1 to %d", p, len(lines))
			}
			if p.Text == "" {
				t.Fatalf("Parse reported a problem with an empty text in line %d, want a description", p.Line)
			}
		}
		names := map[string]bool{}
		for _, j := range file.Jobs {
			words := slices.Concat([]string{j.Name, j.Expression, j.Command}, j.Flags, j.Variables)
			if names[j.Name] {
				t.Fatalf("Parse accepted the job name %q twice, want the duplicate rejected", j.Name)
			}
			if j.Name == "" || j.Name[0] == '-' {
				t.Fatalf("Parse accepted the job name %q, want a name that is empty or starts with - rejected", j.Name)
			}
			if j.Command == "" || j.Command[0] == '*' {
				t.Fatalf("Parse accepted the command %q, want a command that is empty or starts with * rejected", j.Command)
			}
			if strings.ContainsAny(strings.Join(words, ""), "\x00\r\n") {
				t.Fatalf("Parse accepted a job with the fields %q, want a job with a NUL byte or a line break rejected", words)
			}
			names[j.Name] = true
		}
		again := Parse(strings.Join(lines, "\r\n"), testMachine{})
		if len(again.Jobs) != len(file.Jobs) || !slices.Equal(again.Errors, file.Errors) {
			t.Fatalf("with CRLF, Parse = %+v, want as many jobs and the same errors as in %+v", again, file)
		}
	})
}
