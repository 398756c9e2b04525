//go:build linux

package child

import (
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conch-lock/conch/testkit/programs"
)

func itoa(n int) string { return strconv.Itoa(n) }

// terminalProcess is a process that runs on its own pseudo-terminal.
type terminalProcess struct {
	t    *testing.T
	keys *os.File
	cmd  *exec.Cmd

	mu   sync.Mutex
	text strings.Builder
}

// startOnTerminal runs args as the leader of a session with a new terminal.
func startOnTerminal(t *testing.T, args ...string) *terminalProcess {
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("no terminals here: %v", err)
	}
	n, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	slave, err := os.OpenFile("/dev/pts/"+itoa(n), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	s := &terminalProcess{t: t, keys: master, cmd: exec.Command(args[0], args[1:]...)}
	s.cmd.Stdin, s.cmd.Stdout, s.cmd.Stderr = slave, slave, slave
	s.cmd.Env = append(os.Environ(), "CHILD_RUN=1", "CONCH="+exe, "PS1=", "HISTFILE=")
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := s.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	slave.Close()
	read := make(chan struct{})
	go func() {
		defer close(read)
		buf := make([]byte, 4096)
		for {
			n, err := master.Read(buf)
			s.mu.Lock()
			s.text.Write(buf[:n])
			s.mu.Unlock()
			if err != nil {
				return
			}
		}
	}()
	t.Cleanup(func() {
		_ = s.cmd.Process.Kill()
		_ = s.cmd.Wait()
		<-read // every process has closed the terminal
		master.Close()
	})
	return s
}

func (s *terminalProcess) output() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.String()
}

func (s *terminalProcess) waitForText(text string) {
	s.t.Helper()
	for end := time.Now().Add(waitTimeout); !strings.Contains(s.output(), text); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(end) {
			s.t.Fatalf("timed out after %v waiting for %q on the terminal, which shows:\n%s", waitTimeout, text, s.output())
		}
	}
}

func (s *terminalProcess) typeKeys(keys string) {
	s.t.Helper()
	if _, err := io.WriteString(s.keys, keys); err != nil {
		s.t.Fatal(err)
	}
}

// TestCommandReadsFromTerminalWhenConchIsSessionLeader checks that conch gives the terminal to the command at startup if conch is alone in
// its process group.
func TestCommandReadsFromTerminalWhenConchIsSessionLeader(t *testing.T) {
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	s := startOnTerminal(t, exe, "/bin/sh", "-c", `stty -echo; echo ready; read x; echo "got <$x>"`)
	s.waitForText("ready")
	s.typeKeys("hello\n")
	s.waitForText("got <hello>")
	s.waitForText("result: code=0")
}

func TestCtrlCReachesTheCommand(t *testing.T) {
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	s := startOnTerminal(t, exe, "/bin/sh", "-c", `echo ready; exec sleep 1000`)
	s.waitForText("ready")
	s.typeKeys("\x03")
	s.waitForText("result: code=130")
}

// TestCommandAndThenCallingScriptCanReadFromTerminal covers a script, whose shell shares conch's process group. The command gets the
// terminal when it first uses it, and the shell gets the terminal back afterwards.
func TestCommandAndThenCallingScriptCanReadFromTerminal(t *testing.T) {
	s := startOnTerminal(t, "/bin/sh", "-c", `"$CONCH" sh -c 'echo ready; read x; echo "got <$x>"'; read y; echo "then <$y>"`)
	s.waitForText("ready")
	s.typeKeys("one\n")
	s.waitForText("got <one>")
	s.waitForText("result: code=0")
	s.typeKeys("two\n")
	s.waitForText("then <two>")
}

// TestCtrlCReachesCommandWhenConchRunsInScript checks that Ctrl-C reaches conch and is forwarded if the command does not have the terminal.
func TestCtrlCReachesCommandWhenConchRunsInScript(t *testing.T) {
	s := startOnTerminal(t, "/bin/sh",
		"-c", `trap : INT; "$CONCH" sh -c 'trap "exit 9" INT; echo ready; while :; do sleep 0.01; done'; echo "status $?"`)
	s.waitForText("ready")
	s.typeKeys("\x03")
	s.waitForText("status 9")
}

// TestCtrlZSuspendsJobUntilResumed checks that Ctrl-Z stops the job from the shell's point of view, and that fg resumes the job.
func TestCtrlZSuspendsJobUntilResumed(t *testing.T) {
	bash := programs.Path(t, "bash")
	s := startOnTerminal(t, bash, "--norc", "--noprofile", "-i")
	// The first read lets the command get the terminal. The SIGCONT of that handover would discard an earlier Ctrl-Z.
	s.typeKeys(`"$CONCH" sh -c 'echo sta""rted; read x; echo rea""dy; read x; echo "got <$x>"'` + "\n")
	s.waitForText("started")
	s.typeKeys("first\n")
	s.waitForText("ready")
	s.typeKeys("\x1a")
	s.waitForText("Stopped")
	s.typeKeys("echo at the sh\"\"ell\n")
	s.waitForText("at the shell")
	s.typeKeys("fg\n")
	s.typeKeys("again\n")
	s.waitForText("got <again>")
	s.waitForText("result: code=0")
}

// TestCtrlZIsIgnoredWhenConchIsSessionLeader checks that Ctrl-Z has no effect if conch is a session leader, because no shell could resume
// it.
func TestCtrlZIsIgnoredWhenConchIsSessionLeader(t *testing.T) {
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	s := startOnTerminal(t, exe, "/bin/sh", "-c", `stty -echo; echo ready; read x; echo "got <$x>"`)
	s.waitForText("ready")
	s.typeKeys("\x1a")
	s.typeKeys("still here\n")
	s.waitForText("got <still here>")
}

// TestCtrlCEndsTheCallingScript checks that Ctrl-C ends the script that runs conch, as it would without conch.
func TestCtrlCEndsTheCallingScript(t *testing.T) {
	bash := programs.Path(t, "bash")
	for name, tt := range map[string]struct{ cmd, keys, want string }{
		"command dies":           {`echo ready; exec sleep 1000`, "\x03", "dead of 2"},
		"command has read input": {`stty -echo; echo ready; read x </dev/tty; echo go; exec sleep 1000`, "x\n\x03", "dead of 2"},
		"command cleans up":      {`trap "exit 130" INT; echo ready; while :; do sleep 0.01; done`, "\x03", "dead of 2"},
		"command handles SIGINT": {`trap : INT; echo ready; read x </dev/tty`, "\x03x\n", "the next one"},
	} {
		t.Run(name, func(t *testing.T) {
			s := startOnTerminal(t, "/bin/sh", "-c", `trap : INT; "$@"; echo "dead of $(($? - 128))"`, "sh",
				bash, "-c", `for i in 1 2; do [ $i = 1 ] || echo "the next one"; "$CONCH" sh -c "$0"; done; exit`, tt.cmd)
			s.waitForText("ready")
			if keys, ok := strings.CutPrefix(tt.keys, "x\n"); ok {
				s.typeKeys("x\n")
				s.waitForText("go")
				tt.keys = keys
			}
			s.typeKeys(tt.keys)
			s.waitForText(tt.want)
			if tt.want != "the next one" && strings.Contains(s.output(), "the next one") {
				t.Errorf("the script continued after Ctrl-C, want it to end:\n%s", s.output())
			}
		})
	}
}

// TestCommandReadsTerminalWithRedirectedStdin checks that a command can prompt the user at the terminal even if its standard input is a
// file or a pipe.
func TestCommandReadsTerminalWithRedirectedStdin(t *testing.T) {
	for name, input := range map[string]string{
		"a file": `"$CONCH" sh -c "$0" </dev/null`, "a pipe": `(sleep 0.1; echo data) | "$CONCH" sh -c "$0"`,
	} {
		t.Run(name, func(t *testing.T) {
			s := startOnTerminal(t, "/bin/sh", "-c", input, `stty -echo </dev/tty; echo ready; read x </dev/tty; echo "got <$x>"`)
			s.waitForText("ready")
			s.typeKeys("hello\n")
			s.waitForText("got <hello>")
			s.waitForText("result: code=0")
		})
	}
}

// TestCommandAndPipedPagerCanBothReadFromTerminal checks that both the command and a pager that conch's output is piped into can read from
// the terminal.
func TestCommandAndPipedPagerCanBothReadFromTerminal(t *testing.T) {
	requireNative(t, "gives the terminal to only one process group")
	s := startOnTerminal(t, "/bin/sh", "-c", `"$CONCH" sh -c 'read x </dev/tty; echo "got <$x>"; read y </dev/tty; echo "and <$y>"' |
		sh -c 'read a; stty -echo </dev/tty; echo "$a, ready"; read x </dev/tty; echo "pager <$x>"; cat'`)
	s.typeKeys("one\n")
	s.waitForText("got <one>, ready")
	s.typeKeys("two\nthree\n")
	s.waitForText("pager <")
	s.waitForText("and <")
}

// TestSignalAtTerminalReachesCommandOnce checks that CMD receives a signal once, whether a key press sends it to the whole process group or
// it is sent to conch alone.
func TestSignalAtTerminalReachesCommandOnce(t *testing.T) {
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	s := startOnTerminal(t, exe, "/bin/sh",
		"-c", `trap 'n=$((n + 1)); echo "heard $n"' INT; trap 'exit 7' USR1; trap 'echo continued' CONT
		echo ready; while :; do sleep 0.01; done`)
	s.waitForText("ready")
	if !Portable {
		awaitDescendant(t, s.cmd.Process.Pid, "cat")
	}
	s.typeKeys("\x03")
	s.waitForText("heard 1")
	// The window for duplicates starts when the guard handles Ctrl-C, which can be late on a busy machine. SIGCONT follows SIGINT
	// through conch and the guard, and is never suppressed.
	if err := s.cmd.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	s.waitForText("continued")
	time.Sleep(2 * broadcastTimeout) // A duplicate signal would arrive within this time.
	if err := s.cmd.Process.Signal(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	s.waitForText("heard 2")
	time.Sleep(broadcastTimeout)
	if err := s.cmd.Process.Signal(syscall.SIGUSR1); err != nil {
		t.Fatal(err)
	}
	s.waitForText("result: code=7")
	if strings.Contains(s.output(), "heard 3") {
		t.Errorf("the command received at least 3 SIGINTs, want 2; the terminal shows:\n%s", s.output())
	}
}
