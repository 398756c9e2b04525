//go:build linux

package e2e

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// addUsers gives a mount namespace the users shop, who has a home and a second group, and drifter, who has neither.
const addUsers = `umask 022
mkdir -p home; chown 61001 home
printf '%s\n' "shop:*:61001:61001::$PWD/home:/bin/false" 'drifter:*:61002:61001::/nonexistent:/bin/false' | cat /etc/passwd - >passwd
printf '%s\n' 'shop:x:61001:' 'extra:x:61003:shop' | cat /etc/group - >group
mount --bind passwd /etc/passwd
mount --bind group /etc/group
`

// userSite is a directory that all users can enter, with the crontab cron.d, and the directory out for the results of its jobs.
type userSite struct {
	t   *testing.T
	dir string
}

func newUserSite(t *testing.T) *userSite {
	testenv.RequireRoot(t, "runs commands as other users")
	programs.Require(t, "unshare", "mount")
	dir, err := os.MkdirTemp("/tmp", "conch-users-") // Other users cannot enter the test's own directory.
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	must(t, exec.Command("sh", "-ec", `cd "$0"; chmod 755 .; mkdir -m 755 cron.d bin; mkdir -m 1777 out`, dir).Run())
	return &userSite{t, dir}
}

// write creates a file, in whose text DIR stands for the site's directory. A shell writes it, so that no fork keeps it busy.
func (s *userSite) write(name, mode, text string) {
	text = strings.ReplaceAll(text, "DIR", s.dir)
	must(s.t, exec.Command("sh", "-ec", `printf %s "$2" >"$0"; chmod $1 "$0"`, filepath.Join(s.dir, name), mode, text).Run())
}

// start runs a script that starts a scheduler, in a mount namespace with the users of addUsers.
func (s *userSite) start(script string, args ...string) *cronReplica {
	args = append([]string{"--mount", "--propagation", "private", "sh", "-ec", addUsers + script, "sh"}, args...)
	cmd := exec.Command("unshare", args...)
	cmd.Dir = s.dir
	cmd.Env = []string{"PATH=" + servicePath, "HOME=" + s.dir, "TZ=UTC", "SECRET=swordfish", "CONCH_TTL=1m", "CONCH_TIMEOUT=1m"}
	sink := newOutputSink(s.t, "socket")
	return startCronWithOutput(s.t, cmd, sink, sink)
}

// result waits for a line in a file of out.
func (s *userSite) result(name string) string {
	s.t.Helper()
	waitFor(s.t, "a line in out/"+name, func() bool { return strings.HasSuffix(fileText(s.dir, "out", name), "\n") })
	return strings.ReplaceAll(strings.TrimSpace(fileText(s.dir, "out", name)), s.dir, "DIR")
}

// TestDirectoryRunsLikeDebiansCronD runs the same files under both schedulers.
func TestDirectoryRunsLikeDebiansCronD(t *testing.T) {
	tier.Require(t, tier.Jobs, "waits for a due time")
	programs.Require(t, "cron")
	debian, conch := newUserSite(t), newUserSite(t)
	t.Parallel()
	probes := []struct{ file, line, want, conchWant string }{
		{"ids", "shop echo $(id -ru) $(id -u) $(id -rg) $(id -G) >$OUT", "61001 61001 61001 61001 61003", ""},
		{"root", "root echo $(id -u) $LOGNAME $HOME $PWD >$OUT", "0 root /root /root", ""},
		{"home", "shop echo $LOGNAME $SHELL $HOME $PWD >$OUT", "shop /bin/sh DIR/home DIR/home", ""},
		{"own-home", "HOME=/usr\nshop echo $HOME $PWD >$OUT", "/usr /usr", ""},
		{"logname", "LOGNAME=root\nUSER=app\nshop echo $LOGNAME $USER >$OUT", "shop app", ""},
		{"a_first", "REGION=north\xe9\nshop echo $REGION >$OUT", "north\xe9", ""},
		{"b_second", "shop echo ${REGION-unset} ${SECRET-unset} >$OUT", "unset unset", ""},
		{"umask", "shop umask >$OUT", "0022", ""},
		{"stdin", "shop wc -c >$OUT", "0", ""},
		{"input", "shop cat >$OUT%one%two", "one\ntwo", ""},
		{"capabilities", "shop grep CapEff /proc/self/status >$OUT", "CapEff:\t0000000000000000", ""},
		{"machine", "shop echo $FROM_ETC $LANG >$OUT", "yes C.UTF-8", ""},
		{"mail-ops", "MAILTO=ops\nshop echo text", "61001 Subject: Cron <shop@", ""},
		{"mail-shop", "shop echo text", "61001 Subject: Cron <shop@", ""},

		// The row "Environment" in docs/scheduling.md has these differences.
		{"user", "shop echo ${USER-unset} >$OUT", "unset", "shop"},
		{"path", "shop echo $PATH >$OUT", "/usr/bin:/bin", servicePath},
		{"no-home", "drifter echo $HOME $PWD >$OUT", "/nonexistent /var/spool/cron", "/nonexistent /"},
	}
	skipped := []string{"job.dpkg-old", "job~", ".job", "job.cron"}
	c := startCluster(t)
	minute := time.Now().Add(10 * time.Second).Truncate(time.Minute).Add(time.Minute).Minute()
	for _, s := range []*userSite{debian, conch} {
		for _, p := range probes {
			start := strings.LastIndexByte(p.line, '\n') + 1
			s.write("cron.d/"+p.file, "644",
				fmt.Sprintf("OUT=DIR/out/%s\n%s%d * * * * %s\n", p.file, p.line[:start], minute, p.line[start:]))
		}
		for _, name := range skipped {
			s.write("cron.d/"+name, "644", "* * * * * root touch DIR/out/skipped\n")
		}
		s.write("sendmail", "755", "#!/bin/sh\nfor to; do :; done\necho $(id -u) $(grep -o '^Subject: Cron <[a-z]*@') >DIR/out/mail-$to\n")
	}
	debian.start(isolatedMachine+`cp -a cron.d/. /etc/cron.d; exec "$@"`, debianCron, "-f")
	conch.start(isolatedMachine+`exec "$@"`, binary, "cron", "--crontab-name=shop", "cron.d", endpointsFlag(c))
	for _, p := range probes {
		if got := debian.result(p.file); got != p.want {
			t.Errorf("%s: under cron, the job wrote %q, want %q", p.file, got, p.want)
		}
		if got, want := conch.result(p.file), cmp.Or(p.conchWant, p.want); got != want {
			t.Errorf("%s: under conch cron, the job wrote %q, want %q", p.file, got, want)
		}
	}
	for _, s := range []*userSite{debian, conch} {
		if _, err := os.Stat(filepath.Join(s.dir, "out/skipped")); err == nil {
			t.Errorf("the scheduler in %s ran one of the files %q, want them skipped", s.dir, skipped)
		}
	}
}

// TestFilesVariablesReachNoProcessOfRoot has a PATH with the sendmail of the line's user, as it could be in an application's home.
func TestFilesVariablesReachNoProcessOfRoot(t *testing.T) {
	site, s := newCronSite(t), newUserSite(t)
	due := func(label, flags, line string) string {
		return strings.Replace(site.dueJob("shop/"+label, flags, line), "shop/", "", 1)
	}
	s.write("bin/sendmail", "755", "#!/bin/sh\necho $(id -u) ${SECRET-unset} >>DIR/out/mail\n")
	s.write("cron.d/app", "644", "PATH=DIR/bin:/usr/bin:/bin\nMARK=from-the-file\nMAILTO=ops\n"+
		due("wait", "", "shop echo $CONCH_TOKEN $$ $PPID $(cut -d ' ' -f 6 /proc/$$/stat) >DIR/out/wait; "+
			"echo one >/dev/stdout && exec sleep 1000")+
		due("root", "", "root echo text")+
		due("unknown", "", "nobody-here touch DIR/out/unknown"))
	s.write("environment", "644", "MACHINE=from-etc\nCONCH_ENDPOINTS=127.0.0.1:1\n")
	r := s.start(`mount --bind environment /etc/environment; exec "$@" 7</dev/null`,
		binary, "cron", "--crontab-name=shop", "cron.d", endpointsFlag(site.cluster))

	var command, guard, session, call int
	var token string
	_, err := fmt.Sscan(s.result("wait"), &token, &command, &guard, &session)
	must(t, err)
	if session != command {
		t.Errorf("the command %d is in the session %d, want its own", command, session)
	}
	_, err = fmt.Sscan(strings.Fields(fileText(fmt.Sprintf("/proc/%d/stat", guard)))[3], &call)
	must(t, err)
	for _, pid := range []int{guard, call} {
		if dir, _ := os.Readlink(fmt.Sprintf("/proc/%d/cwd", pid)); strings.HasSuffix(dir, "/home") {
			t.Errorf("root's process %d is in %s, want it outside the user's home", pid, dir)
		}
		env := "\x00" + fileText(fmt.Sprintf("/proc/%d/environ", pid))
		if strings.Contains(env, "\x00MARK=") || strings.Contains(env, "\x00PATH="+s.dir) {
			t.Errorf("root's process %d has the environment %q, want no variable of the file", pid, env)
		}
		if strings.Contains(env, "MACHINE=") {
			t.Errorf("root's process %d has the environment %q, want no variable of /etc/environment", pid, env)
		}
	}
	r.awaitLog(t, "one")
	waitFor(t, "the variable of /etc/environment in the command", func() bool {
		return strings.Contains(fileText(fmt.Sprintf("/proc/%d/environ", command)), "MACHINE=from-etc")
	})
	if target, err := os.Readlink(fmt.Sprintf("/proc/%d/fd/7", command)); err == nil {
		t.Errorf("the command has the scheduler's descriptor for %s, want it closed", target)
	}
	r.awaitLog(t, "shop/root: succeeded")
	site.awaitProblem("shop/unknown", "exit code 126")
	site.awaitProblem("shop/unknown", "the user does not exist")

	must(t, site.conch("locks", "break", "shop/wait", "--token="+token, "--reason=test").err())
	if got, want := s.result("mail"), "61001 unset"; got != want {
		t.Errorf("the file's sendmail ran with %q, want only %q", got, want)
	}
	waitFor(t, "the end of the command", func() bool { return fileText(fmt.Sprintf("/proc/%d/stat", command)) == "" })
	if _, err := os.Stat(filepath.Join(s.dir, "out/unknown")); err == nil {
		t.Error("the line of an unknown user has run, want it not started")
	}
}
