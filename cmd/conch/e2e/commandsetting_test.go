//go:build linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// commandSetting is a place in which users run conch lock, once and elect.
type commandSetting string

const (
	plainSetting commandSetting = "plain"    // in its own session, as under cron
	atTerminal   commandSetting = "terminal" // as the foreground job of a shell with job control
	inService    commandSetting = "service"  // with the environment of a systemd service; packaging tests the real systemd
	asProcess1   commandSetting = "process1" // as the first process of a container
)

var commandSettings = []commandSetting{plainSetting, atTerminal, inService, asProcess1}

// verbFlags has the flags with which each subcommand runs its command one time.
var verbFlags = map[string][]string{"lock": nil, "once": {"--every=8784h", "--tz=UTC"}, "elect": {"--once"}}

var allVerbs = []string{"lock", "once", "elect"}

// jobControlScript runs its arguments as a job. If the job is suspended, the script creates a file, and resumes the job after a line
// of input.
const jobControlScript = `trap : INT
"$@"; code=$?
while [ $code = 147 ]; do : > suspended; read line; fg; code=$?; done
exit $code`

// containerPrefix runs its arguments as process 1 of a new PID namespace.
var containerPrefix = strings.Fields("unshare --map-root-user --pid --fork --mount-proc --kill-child")

// commandRig starts conch in one setting. Its calls share a directory, and the lock name in $NAME.
type commandRig struct {
	t       *testing.T
	setting commandSetting
	verb    string
	name    string
	dir     string
	env     []string
}

// commandCase is a promise that holds in several settings.
type commandCase struct {
	name     string
	verbs    []string         // the default is allVerbs
	settings []commandSetting // the default is commandSettings
	sample   []commandSetting // the settings that CI adds to the plain one
	check    func(*testing.T, *commandRig)
}

// runCommandCases runs each case with conch lock in each of its settings, and with the other subcommands in the plain setting. The
// quick tier runs conch lock in the plain setting, CI adds the samples, and the given suite runs the rest.
func runCommandCases(t *testing.T, suite tier.Tier, cases []commandCase) {
	requireShell(t)
	programs.Require(t, "perl")
	t.Parallel()
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: t.TempDir(), Nodes: 1})
	must(t, err)
	t.Cleanup(func() { c.Close() })
	startAll(t, c)
	env := append(os.Environ(), "CONCH_ENDPOINTS="+c.Endpoints()[0], "CONCH_TIMEOUT=1m", "CONCH_TTL=5m", pathWithConch(t))
	var names atomic.Int64
	for _, tt := range cases {
		for _, setting := range commandSettings {
			for _, verb := range allVerbs {
				if !isSelected(tt.settings, setting) || !isSelected(tt.verbs, verb) || (verb != "lock" && setting != plainSetting) {
					continue
				}
				t.Run(fmt.Sprintf("%s/%s/%s", tt.name, setting, verb), func(t *testing.T) {
					switch {
					case verb != "lock" || (setting != plainSetting && !slices.Contains(tt.sample, setting)):
						tier.Require(t, suite, "repeats a test in every setting")
					case setting != plainSetting:
						tier.Require(t, tier.CI, "repeats a test in another setting")
					}
					t.Parallel()
					name := fmt.Sprint("job", names.Add(1))
					tt.check(t, &commandRig{t, setting, verb, name, t.TempDir(), append(slices.Clip(env), "NAME="+name)})
				})
			}
		}
	}
}

func isSelected[T comparable](selection []T, value T) bool {
	return selection == nil || slices.Contains(selection, value)
}

// commandCall is a running conch lock, once or elect.
type commandCall struct {
	*commandRig
	launcher *exec.Cmd // conch itself, or its parent
	keyboard *os.File  // the master side of the terminal, if there is one
	stderr   string    // the path of the file with conch's messages
	exited   chan struct{}
}

// start runs the rig's subcommand for the rig's name. args are more flags, "--" and the command.
func (r *commandRig) start(args ...string) *commandCall {
	return r.startConch(slices.Concat([]string{r.verb, r.name}, verbFlags[r.verb], args)...)
}

func (r *commandRig) startConch(args ...string) *commandCall {
	t := r.t
	stderr, err := os.CreateTemp(r.dir, "stderr")
	must(t, err)
	defer stderr.Close()
	args = append([]string{binary}, args...)
	switch r.setting {
	case atTerminal:
		args = append([]string{"sh", "-mc", jobControlScript, "sh"}, args...)
	case asProcess1:
		programs.Require(t, "unshare")
		if exec.Command(containerPrefix[0], append(slices.Clone(containerPrefix[1:]), "true")...).Run() != nil {
			testenv.RequireRoot(t, "this system lets only root create namespaces")
		}
		args = slices.Concat(containerPrefix, args)
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Env, cmd.Stderr = r.dir, slices.Clip(r.env), stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	c := &commandCall{commandRig: r, launcher: cmd, stderr: stderr.Name(), exited: make(chan struct{})}
	switch r.setting {
	case atTerminal:
		var terminal *os.File
		c.keyboard, terminal = openPseudoTerminal(t)
		defer terminal.Close()
		cmd.Stdin, cmd.Stdout, cmd.SysProcAttr.Setctty = terminal, terminal, true
	case inService:
		cmd.Env = append(cmd.Env, "INVOCATION_ID=1")
	}
	must(t, cmd.Start())
	go func() {
		defer close(c.exited)
		_ = cmd.Wait() // expectExit reads the result.
	}()
	t.Cleanup(func() {
		if !c.hasExited() {
			signalEach(c.processes(), syscall.SIGKILL)
		}
		_ = cmd.Process.Kill()
		<-c.exited
	})
	return c
}

func openPseudoTerminal(t *testing.T) (master, terminal *os.File) {
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	must(t, err)
	t.Cleanup(func() { master.Close() })
	must(t, unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	must(t, err)
	terminal, err = os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	must(t, err)
	return master, terminal
}

// processes returns the IDs of conch and its descendants, parents first.
func (c *commandCall) processes() []int {
	launcher := c.launcher.Process.Pid
	if c.setting == atTerminal || c.setting == asProcess1 {
		return descendantPIDs(c.t, launcher)
	}
	return append([]int{launcher}, descendantPIDs(c.t, launcher)...)
}

func signalEach(pids []int, sig syscall.Signal) {
	for _, pid := range pids {
		_ = syscall.Kill(pid, sig) // An earlier signal may have ended the process.
	}
}

// processName returns the name that ps, pgrep and killall use.
func processName(pid int) string {
	return strings.TrimSpace(fileText("/proc", strconv.Itoa(pid), "comm"))
}

func (c *commandCall) typeKeys(keys string) {
	_, err := c.keyboard.WriteString(keys)
	must(c.t, err)
}

func (c *commandCall) hasExited() bool {
	select {
	case <-c.exited:
		return true
	default:
		return false
	}
}

// await waits for a condition, and shows conch's messages after a timeout.
func (c *commandCall) await(what string, done func() bool) {
	c.t.Helper()
	if !pollUntil(timeoutContext(c.t, 3*time.Second), done) {
		c.t.Fatalf("timed out waiting until %s; conch printed %q", what, fileText(c.stderr))
	}
}

func (c *commandCall) awaitFile(name string) {
	c.t.Helper()
	c.await("the file "+name+" exists", func() bool {
		_, err := os.Stat(filepath.Join(c.dir, name))
		return err == nil
	})
}

// expectExit waits until conch has exited, and checks its exit code.
func (c *commandCall) expectExit(want int) {
	c.t.Helper()
	c.await("conch exits", c.hasExited)
	if got := shellStatus(c.launcher.ProcessState); got != want {
		c.t.Errorf("conch exited with code %d, want %d; it printed %q", got, want, fileText(c.stderr))
	}
}

// expectMessage checks that conch's messages match a regular expression.
func (c *commandCall) expectMessage(pattern string) {
	c.t.Helper()
	if got := fileText(c.stderr); !regexp.MustCompile(pattern).MatchString(got) {
		c.t.Errorf("conch printed %q, want a match for %q", got, pattern)
	}
}
