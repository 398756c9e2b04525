//go:build linux

package e2e

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

const debianCron = "/usr/sbin/cron"

// isolatedMachine prepares a mount namespace for either scheduler. It hides the machine's own crontabs, and replaces the settings that PAM
// gives to jobs. The file "sendmail" becomes the sendmail of that namespace.
const isolatedMachine = `umask 022
for dir in /var/spool/cron /etc/cron.d /etc/default /etc/security/limits.d /run; do mount -t tmpfs -o mode=755 tmpfs $dir; done
: >/run/empty
mount --bind /run/empty /etc/crontab
cat >/run/environment <<'END'
FROM_ETC=yes
  export ETC_SYNTAX="a \
$FROM_ETC" # remark
LANG=from-etc
E=from-etc
PATH=/from-etc
SHELL=/from-etc
HOME=/from-etc
LOGNAME=from-etc
MAILTO=from-etc
END
mount --bind /run/environment /etc/environment
echo LANG=C.UTF-8 >/etc/default/locale
echo root soft stack 7000 >/run/limits.conf
mount --bind /run/limits.conf /etc/security/limits.conf
mkdir /run/upper /run/work
cp sendmail /run/upper
mount -t overlay -o lowerdir=/usr/sbin,upperdir=/run/upper,workdir=/run/work overlay /usr/sbin
mkdir -m 1730 /var/spool/cron/crontabs
`

// cronProbe is a job that writes what it sees to the file $OUT.
type cronProbe struct {
	name      string
	variables string // lines above the job, which also apply to the later probes
	command   string
	want      string // under cron; DIR stands for the directory of the scheduler, and ~ for the home directory of root
	message   string // what conch cron --check says about the lines

	// conchWant and docsRow are set if conch cron differs.
	conchWant string
	docsRow   string // the row of the table in docs/scheduling.md
	// unnamedWant is set if conch cron differs only without --crontab-name.
	unnamedWant string
}

// inDirectory starts a command in the directory of the scheduler.
const inDirectory = `cd "$DIR"; `

// cronVariables are all variables of a job under cron, and conchVariables are those that conch cron adds for the run.
const (
	cronVariables  = "DIR E ETC_SYNTAX FROM_ETC HOME LANG LOGNAME MAILFROM MAILTO OUT PATH PWD SHELL"
	conchVariables = "CONCH_ENDPOINTS CONCH_LOCK CONCH_PERIOD CONCH_SESSION CONCH_TOKEN CONCH_UNDER"
)

var cronProbes = []cronProbe{
	{
		name: "variables", command: `echo $(env | cut -d= -f1 | grep -Evx 'FROM_PARENT|TZ|CONTENT_.*' | LC_ALL=C sort) >$OUT`,
		want: cronVariables, conchWant: conchVariables + " " + cronVariables, docsRow: "Environment",
		unnamedWant: conchVariables + " DIR HOME LOGNAME MAILFROM MAILTO OUT PATH PWD SHELL",
	},
	{name: "machine", command: `echo "[$ETC_SYNTAX][$LANG]" >$OUT`, want: `[a $FROM_ETC" ][C.UTF-8]`, unnamedWant: "[][]"},
	{name: "process-list", command: `grep -ls MARKER /proc/[0-9]*/cmdline >$OUT.list; wc -l <$OUT.list >$OUT`, want: "1"},
	{name: "user", command: `echo $(id -u) $LOGNAME $HOME >$OUT`, want: "0 root ~"},
	{name: "shell", command: `echo $0 >$OUT`, want: "/bin/sh"},
	{name: "umask", command: `umask >$OUT`, want: "0022"},
	{name: "stdin", command: `wc -c >$OUT`, want: "0"},
	{name: "terminal", command: `[ -t 0 ] || [ -t 1 ] || [ -t 2 ] || echo none >$OUT`, want: "none"},
	{name: "descriptors", command: `[ -e /proc/$$/fd/3 ] && is=open; echo ${is-closed} >$OUT`, want: "closed"},
	{name: "sigpipe", command: `sh -c 'kill -PIPE $$'; echo $? >$OUT`, want: "141"},
	{name: "dev-stdout", command: `echo text >/dev/stdout; echo $? >$OUT`, want: "0"},
	{name: "dev-stderr", command: `echo text >/dev/stderr; echo $? >$OUT`, want: "0"},
	{name: "escaped-percent", command: `echo '100\%' >$OUT`, want: "100%"},
	{name: "one-backslash", command: `printf '\%s\n' 'a\b' >$OUT`, want: `a\b`},
	{name: "comment", command: `echo a#b >$OUT # remark`, want: "a#b"},
	{
		name: "values", variables: "A = two  words \nB=' padded'\nC=\"\"\nD='$HOME'\nE=1\nE=2",
		command: `echo "[$A][$B][${C-unset}][$D][$E]" >$OUT`, want: "[two  words][ padded][][$HOME][2]",
	},
	{
		name: "background", want: "finished",
		command: inDirectory + "(touch background.started; " + awaitRelease + "; echo text && echo text >&2 && echo finished >$OUT) &",
	},
	{
		name: "stop", want: "finished",
		command: inDirectory + "trap 'echo signaled >$OUT; exit' TERM HUP INT; touch stop.started; " +
			awaitRelease + "; echo finished >$OUT",
	},

	{name: "inherited", command: `echo ${FROM_PARENT-unset} >$OUT`, want: "unset", conchWant: "yes", docsRow: "Environment"},
	{name: "path", command: `echo $PATH >$OUT`, want: "/usr/bin:/bin", conchWant: servicePath, docsRow: "Environment"},
	{name: "limits", command: `ulimit -Ss >$OUT`, want: "7000", conchWant: "8000", docsRow: "Environment"},
	{name: "directory", command: `pwd >$OUT`, want: "~", conchWant: "DIR", docsRow: "Environment"},

	{name: "shell-variable", command: `echo $SHELL >$OUT`, want: "/bin/sh"},
	{name: "final-blank", variables: "F='a '\nG=\"b \"", command: `echo "[$F][$G]" >$OUT`, want: "[a][b]", message: "its final blanks"},
	{name: "two-quotes", variables: `H="'a '"`, command: `echo "[$H]" >$OUT`, want: "[a ]", message: "a second pair of quotes"},
	{name: "two-backslashes", command: `printf '\%s\n' 'a\\b\\\\c\\\d' >$OUT`, want: `a\b\\c\\d`, message: `the shell gets \ for each \\`},
	{name: "percent", command: `tr ' ' _ >$OUT%one\\x\%%%two `, want: "one\\\\x%\n\ntwo_", message: "% ends the command"},
	{name: "home", variables: "HOME=/usr", command: `pwd >$OUT`, want: "/usr", message: "the jobs below start in HOME"},
	{name: "chosen-shell", variables: "SHELL=/bin/bash", command: `echo $0 $SHELL >$OUT`, want: "/bin/bash /bin/bash"},
	{name: "chosen-logname", variables: "LOGNAME=app", command: `echo $LOGNAME >$OUT`, want: "root", message: "LOGNAME has no effect"},
	{name: "test", command: `echo ran >$OUT; [ -e $OUT.csv ] && import`, want: "ran", message: "exit code 1"},
	{name: "chosen-path", variables: "PATH=/bin", command: `echo $PATH >$OUT`, want: "/bin"},
}

// mailProbe is a job whose mail is compared. No two probes have the same command.
type mailProbe struct {
	variables, command string
	isMailed           bool // under cron
	// isFailure says that conch cron sends a mail that names the failure, which is in the row "Failures" of docs/scheduling.md.
	isFailure bool
	// isBackground says that only cron may mail the output, when the work ends. That is in the row "Background output".
	isBackground bool
}

// mailProbes precede the other probes, because no line can unset MAILTO.
var mailProbes = []mailProbe{
	{command: "echo for the owner", isMailed: true},
	{command: "echo for the owner; exit 3", isMailed: true, isFailure: true},
	{command: "exit 1"},
	{variables: "MAILTO=ops", command: "echo one; echo . >&2; echo three", isMailed: true},
	{command: "true"},
	{command: "(" + inDirectory + awaitRelease + "; echo late) &", isBackground: true},
	{command: "exit 2", isFailure: true},
	{
		variables: "MAILFROM=cron@example.com\nCONTENT_TYPE=text/html; charset=UTF-8\nCONTENT_TRANSFER_ENCODING=7bit",
		command:   "echo '<p>text'", isMailed: true,
	},
}

// mailboxSendmail stores each mail in its own file, with the last recipient as a header. The argument is the directory.
const mailboxSendmail = `#!/bin/sh
for last; do :; done
{ echo "Recipient: $last"; cat; } >%[1]s/$$.part && mv %[1]s/$$.part %[1]s/$$.mail
`

// readMailbox returns the headers and the body of each mail of a scheduler, by command. It hides the differences of the row "Mail format"
// in docs/scheduling.md.
func readMailbox(t *testing.T, r *cronReplica) map[string]string {
	t.Helper()
	mails := map[string]string{}
	paths, _ := filepath.Glob(filepath.Join(r.cmd.Dir, "*.mail")) // The pattern is valid.
	for _, path := range paths {
		header, body := awaitMail(t, r.cmd.Dir, strings.TrimSuffix(filepath.Base(path), ".mail"))
		for _, name := range []string{"X-Cron-Env", "X-Conch-Job", "Auto-Submitted", "Date"} {
			delete(header, name)
		}
		_, command, _ := strings.Cut(strings.TrimSuffix(header.Get("Subject"), " (failed)"), "> ")
		mails[command] += strings.Replace(fmt.Sprintf("%v\n%s", header, body), "charset=US-ASCII", "charset=UTF-8", 1)
	}
	return mails
}

// failureText matches what conch cron adds to the mail about a failure.
var failureText = regexp.MustCompile(` \(failed\)|conch: job \S+ failed with exit code .*\n`)

// compareMails checks that both schedulers have sent the same mails. conch must have exited.
func compareMails(t *testing.T, debian, conch *cronReplica) {
	t.Helper()
	var fromDebian map[string]string
	waitFor(t, "the mails of cron", func() bool {
		fromDebian = readMailbox(t, debian)
		return !slices.ContainsFunc(mailProbes, func(p mailProbe) bool { return p.isMailed && fromDebian[p.command] == "" })
	})
	fromConch := readMailbox(t, conch)
	for _, p := range mailProbes {
		want, got := fromDebian[p.command], fromConch[p.command]
		if p.isBackground {
			want = ""
		}
		if want != "" && !p.isMailed {
			t.Errorf("%s: cron has sent %q, want no mail", p.command, want)
		}
		if failureText.MatchString(got) != p.isFailure {
			t.Errorf("%s: conch cron has sent %q, want a mail about a failure: %t", p.command, got, p.isFailure)
		}
		if isOnlyFailure := p.isFailure && !p.isMailed; !isOnlyFailure && failureText.ReplaceAllString(got, "") != want {
			t.Errorf("%s: conch cron has sent %q, want %q as under cron", p.command, got, want)
		}
		delete(fromConch, p.command)
	}
	if len(fromConch) > 0 {
		t.Errorf("conch cron has also sent %q, want no other mails", fromConch)
	}
}

// servicePath is the PATH that systemd gives to a service.
const servicePath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// probeCrontab returns a crontab that is valid for both schedulers.
func probeCrontab(dir string, due time.Time, probes ...cronProbe) string {
	text := "MAILTO=\"\"\nDIR=" + dir + "\n"
	for _, p := range probes {
		text += fmt.Sprintf("%s\nOUT=%s/%s.out\n# conch: %s\n%d * * * * %s\n", p.variables, dir, p.name, p.name, due.Minute(), p.command)
	}
	return strings.ReplaceAll(text, "MARKER", dir+"/marker")
}

// startProbes starts a scheduler as systemd does: with few variables, with SIGPIPE as its unit says, and with a socket for output. script
// runs in an isolatedMachine, and executes args.
func startProbes(t *testing.T, home string, due time.Time, script string, args ...string) *cronReplica {
	t.Helper()
	cmd := exec.Command("unshare", "--mount", "--propagation", "private", "sh", "-ec", isolatedMachine+script+`; exec "$@"`, "sh")
	cmd.Args, cmd.Dir = append(cmd.Args, args...), t.TempDir()
	cmd.Env = []string{"PATH=" + servicePath, "HOME=" + home, "LOGNAME=root", "SHELL=/bin/bash", "TZ=UTC", "FROM_PARENT=yes"}
	installSendmail(t, cmd.Dir, fmt.Sprintf(mailboxSendmail, cmd.Dir))
	text := "DIR=" + cmd.Dir + "\n"
	for i, p := range mailProbes {
		text += fmt.Sprintf("%s\n# conch: mail-%d\n%d * * * * %s\n", p.variables, i, due.Minute(), p.command)
	}
	must(t, os.WriteFile(filepath.Join(cmd.Dir, "crontab"), []byte(text+probeCrontab(cmd.Dir, due, cronProbes...)), 0o600))
	sink := newOutputSink(t, "socket")
	return startCronWithOutput(t, cmd, sink, sink)
}

// TestCronMatchesDebianCronExceptForDocumentedDifferences runs the same lines under Debian's cron, and under conch cron with and without
// --crontab-name. It stops the schedulers while a job and background work are running. Every difference must be in the manual.
func TestCronMatchesDebianCronExceptForDocumentedDifferences(t *testing.T) {
	tier.Require(t, tier.Jobs, "waits for a due time")
	testenv.RequireRoot(t, "runs cron in a mount namespace")
	requireShell(t)
	programs.Require(t, "cron", "crontab", "unshare", "mount", "bash")
	t.Parallel()
	root, err := user.LookupId("0")
	must(t, err)
	c := startCluster(t)
	due := time.Now().UTC().Add(15 * time.Second).Truncate(time.Minute).Add(time.Minute)
	const asService = `ulimit -Ss 8000; trap '' PIPE`
	debian := startProbes(t, root.HomeDir, due, "crontab crontab", debianCron, "-f")
	named := startProbes(t, root.HomeDir, due, asService, binary, "cron", "crontab", endpointsFlag(c), namedCrontab)
	unnamed := startProbes(t, root.HomeDir, due, asService, binary, "cron", "crontab", endpointsFlag(c))
	hasAnyExited := func() bool { return debian.hasExited() || named.hasExited() || unnamed.hasExited() }
	waitFor(t, "the due time", func() bool { return time.Now().After(due) || hasAnyExited() })
	if hasAnyExited() {
		t.Fatal("a scheduler exited before the due time, want all running")
	}

	fromDebian := collectProbes(t, debian, cronProbes, func() { mustReceive(t, "cron to exit", debian.exited) })
	collect := func(r *cronReplica) map[string]string {
		r.awaitLog(t, "background: succeeded")
		for i := range mailProbes {
			r.awaitLog(t, fmt.Sprintf("mail-%d: started", i))
		}
		defer r.awaitExit(t, 0)
		return collectProbes(t, r, cronProbes, func() { r.awaitLog(t, "stopping when the running jobs have ended") })
	}
	fromNamed, fromUnnamed := collect(named), collect(unnamed)
	for _, p := range cronProbes {
		want := strings.ReplaceAll(p.want, "~", root.HomeDir)
		if got := fromDebian[p.name]; got != want {
			t.Errorf("%s: under cron, the job wrote %q, want %q", p.name, got, want)
		}
		if p.docsRow != "" {
			want = p.conchWant
		}
		if got := fromNamed[p.name]; got != want {
			t.Errorf("%s: with --crontab-name, the job wrote %q, want %q", p.name, got, want)
		}
		if got, want := fromUnnamed[p.name], cmp.Or(p.unnamedWant, want); got != want {
			t.Errorf("%s: without --crontab-name, the job wrote %q, want %q", p.name, got, want)
		}
	}
	compareMails(t, debian, named)
}

// collectProbes sends SIGTERM to a scheduler once the probes have run, or wait for their release. It releases them after
// awaitStop, and returns the text of each probe.
func collectProbes(t *testing.T, r *cronReplica, probes []cronProbe, awaitStop func()) map[string]string {
	t.Helper()
	exists := func(name string) bool {
		_, err := os.Stat(filepath.Join(r.cmd.Dir, name))
		return err == nil
	}
	for _, p := range probes {
		waitFor(t, "the start of "+p.name+" in "+r.cmd.Dir, func() bool { return exists(p.name+".out") || exists(p.name+".started") })
	}
	must(t, r.cmd.Process.Signal(syscall.SIGTERM))
	awaitStop()
	must(t, os.WriteFile(filepath.Join(r.cmd.Dir, "release"), nil, 0o600))
	texts := map[string]string{}
	for _, p := range probes {
		out := filepath.Join(r.cmd.Dir, p.name+".out")
		waitFor(t, "a line in "+out, func() bool { return strings.HasSuffix(fileText(out), "\n") })
		texts[p.name] = strings.ReplaceAll(strings.TrimSpace(fileText(out)), r.cmd.Dir, "DIR")
	}
	return texts
}

// TestDifferencesFromDebianCronAreDocumentedAndShownByCheck checks that each difference has its row in the manual, and that
// conch cron --check points out the rules of cron that are easy to overlook.
func TestDifferencesFromDebianCronAreDocumentedAndShownByCheck(t *testing.T) {
	tier.Require(t, tier.CI, "starts a process for each line")
	programs.Require(t, "bash")
	t.Parallel()
	dir, manual := t.TempDir(), fileText(repository, "docs/scheduling.md")
	rows := []string{"Failures", "Mail format", "Background output"}
	for _, p := range cronProbes {
		rows = append(rows, p.docsRow)
	}
	for _, e := range cronEdits {
		rows = append(rows, e.docsRow)
	}
	for _, row := range rows {
		if row != "" && !strings.Contains(manual, "\n| "+row+" |") {
			t.Errorf("docs/scheduling.md has no table row %q, want one for this difference from Debian's cron", row)
		}
	}
	for _, p := range cronProbes {
		must(t, os.WriteFile(filepath.Join(dir, "crontab"), []byte(probeCrontab(dir, time.Time{}, p)), 0o600))
		got := runConch(timeoutContext(t, time.Minute), dir, []string{"TZ=UTC"}, "cron", "--check", "crontab")
		if got.code != 0 {
			t.Errorf("%s: conch cron --check exited with code %d, want 0", p.name, got.code)
		}
		if !strings.Contains(got.errors, p.message) {
			t.Errorf("%s: conch cron --check printed %q, want it to contain %q", p.name, got.errors, p.message)
		}
		if p.message == "" && got.errors != "" {
			t.Errorf("%s: conch cron --check printed %q, want no message", p.name, got.errors)
		}
	}
}
