//go:build linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

const debianCron = "/usr/sbin/cron"

// isolatedCron starts Debian's cron for the file "crontab", in a mount namespace that hides the machine's own crontabs and
// the settings that PAM gives to jobs. The file "sendmail" becomes the sendmail of that namespace.
const isolatedCron = `
for dir in /var/spool/cron /etc/cron.d /etc/security/limits.d /run; do mount -t tmpfs -o mode=755 tmpfs $dir; done
: >/run/empty
mount --bind /run/empty /etc/crontab
echo FROM_ETC=yes >/run/environment
[ ! -e /etc/environment ] || mount --bind /run/environment /etc/environment
echo root soft stack 7000 >/run/limits.conf
mount --bind /run/limits.conf /etc/security/limits.conf
mkdir /run/upper /run/work
cp sendmail /run/upper
mount -t overlay -o lowerdir=/usr/sbin,upperdir=/run/upper,workdir=/run/work overlay /usr/sbin
mkdir -m 1730 /var/spool/cron/crontabs
crontab crontab
exec ` + debianCron + ` -f`

// cronProbe is a job that writes what it sees to the file $OUT.
type cronProbe struct {
	name      string
	variables string // lines above the job, which also apply to the later probes
	command   string
	want      string // under cron; DIR stands for the directory of the scheduler, and ~ for the home directory of root
	message   string // what conch cron --check says about the lines

	// The other fields are set if conch cron differs.
	conchWant string
	docsRow   string // the row of the table in docs/scheduling.md
}

// inDirectory starts a command in the directory of the scheduler.
const inDirectory = `cd "$DIR"; `

var cronProbes = []cronProbe{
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
	{name: "etc-environment", command: `echo ${FROM_ETC-unset} >$OUT`, want: "yes", conchWant: "unset", docsRow: "Environment"},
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
	{name: "chosen-path", variables: "PATH=/bin", command: `echo $PATH >$OUT`, want: "/bin"},
}

// mailProbes are the jobs whose mails are compared. The argument is their minute.
const mailProbes = `MAILTO=plain
# conch: plain
%[1]d * * * * echo one; echo . >&2; echo three
MAILTO=html
MAILFROM=cron@example.com
CONTENT_TYPE=text/html; charset=UTF-8
CONTENT_TRANSFER_ENCODING=7bit
# conch: html
%[1]d * * * * echo '<p>text'
`

// compareMails checks that the mails of mailProbes are equal under both schedulers.
func compareMails(t *testing.T, debian, conch *cronReplica) {
	t.Helper()
	for recipient, names := range map[string][]string{
		"plain": {"From", "To", "Subject", "Content-Transfer-Encoding"}, // The default charset of cron depends on its locale.
		"html":  {"From", "To", "Subject", "Content-Transfer-Encoding", "Content-Type"},
	} {
		wantHeader, wantBody := awaitMail(t, debian.cmd.Dir, recipient)
		header, body := awaitMail(t, conch.cmd.Dir, recipient)
		if body != wantBody {
			t.Errorf("the mail to %s has the body %q, want %q as under cron", recipient, body, wantBody)
		}
		for _, name := range names {
			if got, want := header.Get(name), wantHeader.Get(name); got != want {
				t.Errorf("the mail to %s has the header %s: %q, want %q as under cron", recipient, name, got, want)
			}
		}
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
	return text
}

// startProbes starts a scheduler as systemd does: with few variables, with SIGPIPE as its unit says, and with a socket for output.
func startProbes(t *testing.T, home string, due time.Time, probes []cronProbe, args ...string) *cronReplica {
	t.Helper()
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = t.TempDir()
	cmd.Env = []string{"PATH=" + servicePath, "HOME=" + home, "LOGNAME=root", "SHELL=/bin/bash", "TZ=UTC", "FROM_PARENT=yes"}
	text := probeCrontab(cmd.Dir, due, probes...) +
		installSendmail(t, cmd.Dir, strings.Replace(mockSendmail, `$(dirname "$0")`, cmd.Dir, 1)) + fmt.Sprintf(mailProbes, due.Minute())
	must(t, os.WriteFile(filepath.Join(cmd.Dir, "crontab"), []byte(text), 0o600))
	sink := newOutputSink(t, "socket")
	return startCronWithOutput(t, cmd, sink, sink)
}

// TestCronMatchesDebianCronExceptForDocumentedDifferences runs the same lines under both schedulers, and stops the schedulers while a
// job and background work are running. Every difference must be in the manual.
func TestCronMatchesDebianCronExceptForDocumentedDifferences(t *testing.T) {
	tier.Require(t, tier.Jobs, "waits for a due time")
	testenv.RequireRoot(t, "runs cron in a mount namespace")
	requireShell(t)
	programs.Require(t, "cron", "crontab", "unshare", "mount", "bash")
	t.Parallel()
	root, err := user.LookupId("0")
	must(t, err)
	c := startCluster(t)
	due := time.Now().UTC().Add(10 * time.Second).Truncate(time.Minute).Add(time.Minute)
	debian := startProbes(t, root.HomeDir, due, cronProbes,
		"unshare", "--mount", "--propagation", "private", "sh", "-ec", "umask 022"+isolatedCron)
	conch := startProbes(t, root.HomeDir, due, cronProbes,
		"sh", "-c", `umask 022; ulimit -Ss 8000; trap '' PIPE; exec "$@"`, "sh", binary, "cron", "crontab", endpointsFlag(c))
	waitFor(t, "the due time", func() bool { return time.Now().After(due) || debian.hasExited() || conch.hasExited() })
	if debian.hasExited() || conch.hasExited() {
		t.Fatalf("a scheduler exited before the due time, want both running (Debian's cron exited: %t, conch cron exited: %t)",
			debian.hasExited(), conch.hasExited())
	}

	compareMails(t, debian, conch)
	fromDebian := collectProbes(t, debian, cronProbes, func() { mustReceive(t, "cron to exit", debian.exited) })
	conch.awaitLog(t, "background: succeeded")
	fromConch := collectProbes(t, conch, cronProbes, func() { conch.awaitLog(t, "stopping when the running jobs have ended") })
	conch.awaitExit(t, 0)
	for _, p := range cronProbes {
		if got, want := fromDebian[p.name], strings.ReplaceAll(p.want, "~", root.HomeDir); got != want {
			t.Errorf("%s: under cron, the job wrote %q, want %q", p.name, got, want)
		}
		want := fromDebian[p.name]
		if p.docsRow != "" {
			want = p.conchWant
		}
		if got := fromConch[p.name]; got != want {
			t.Errorf("%s: under conch cron, the job wrote %q, want %q", p.name, got, want)
		}
	}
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
	for _, p := range cronProbes {
		if p.docsRow != "" && !strings.Contains(manual, "\n| "+p.docsRow+" |") {
			t.Errorf("%s: docs/scheduling.md has no table row %q, want one for this difference from Debian's cron", p.name, p.docsRow)
		}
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
