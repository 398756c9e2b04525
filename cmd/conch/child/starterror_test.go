//go:build linux

package child

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// TestStartErrorNamesCauseAndRemedy checks that a command that cannot be started is reported with the cause and the remedy.
func TestStartErrorNamesCauseAndRemedy(t *testing.T) {
	t.Chdir(t.TempDir())
	elf, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		t.Fatal(err)
	}
	other := append([]byte(nil), elf[:4096]...)
	other[18] ^= 0xff // the CPU architecture in the ELF header
	for name, text := range map[string]string{
		"crlf": "#!/bin/sh\r\nexit\r\n", "lost": "#!/no/such/sh -e\n", "other": string(other), "here": "#!/bin/sh\n",
	} {
		if err := os.WriteFile(name, []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile("plain", nil, 0o644); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		command string
		code    int
		says    string
	}{
		{"./crlf", 127, "cannot run ./crlf: the script has Windows line endings"},
		{"./lost", 127, "its interpreter /no/such/sh -e does not exist"},
		{"./other", 126, "not an executable for this platform"},
		{"./plain", 126, "chmod +x"},
		{"./nothing", 127, "no such file"},
		{"here", 127, "not found in PATH: to run the file in the current directory, write ./here"},
		{"no-such-command-of-conch", 127, "not found in PATH"},
		{"df -h | head", 127, "to run a whole command line, use sh -c"},
		{"a\nb", 127, `cannot run "a\nb": `},
		{"cd", 127, "sh -c"},
		{"A=1", 127, "env NAME=VALUE CMD"},
		{"", 127, `cannot run "": the command name is empty`},
		{".", 127, "cannot run .: it is a shell builtin"},
	} {
		path, err := Lookup(tt.command)
		if err == nil {
			_, err = Run(Spec{Path: path, Args: []string{tt.command}, Env: os.Environ()})
		}
		start, ok := err.(*StartError)
		if !ok {
			t.Errorf("starting %q returned the error %v, want a *StartError", tt.command, err)
			continue
		}
		if got := start.ExitCode(); got != tt.code {
			t.Errorf("starting %q failed with exit code %d, want %d; the error is %q", tt.command, got, tt.code, err)
		}
		if !strings.Contains(err.Error(), tt.says) {
			t.Errorf("starting %q: the error is %q, want it to contain %q", tt.command, err, tt.says)
		}
	}
}

// TestProcessLimitErrorMentionsUlimitAndHasExitCode126 checks that a fork that fails because of the process limit names the limit and has
// exit code 126.
func TestProcessLimitErrorMentionsUlimitAndHasExitCode126(t *testing.T) {
	err := &StartError{Path: "/bin/true", Err: syscall.EAGAIN}
	if !strings.Contains(err.Error(), "ulimit -u") || err.ExitCode() != 126 {
		t.Errorf("the error is %q with exit code %d, want a mention of ulimit -u and 126", err, err.ExitCode())
	}
}

// TestLookupSearchesSystemDirectoriesIfPATHIsUnset checks that the system directories are searched if PATH is unset, as in execvp(3).
func TestLookupSearchesSystemDirectoriesIfPATHIsUnset(t *testing.T) {
	t.Setenv("PATH", "") // This restores the variable when the test ends.
	os.Unsetenv("PATH")
	if path, err := Lookup("true"); err != nil || filepath.Base(path) != "true" {
		t.Errorf("Lookup(\"true\") without PATH returned %q and the error %v, want a path that ends in /true and no error", path, err)
	}
}
