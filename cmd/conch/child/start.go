package child

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"unicode"
)

// StartError reports that the command could not be started. Nothing runs.
type StartError struct {
	Path string
	Err  error // a syscall.Errno
}

// Error names the program, why it cannot be run, and what to do about it.
func (e *StartError) Error() string {
	return fmt.Sprintf("cannot run %s: %s", shown(e.Path), e.reason())
}

// Unwrap gives the reason.
func (e *StartError) Unwrap() error { return e.Err }

// ExitCode is the status that shells give such a command: 127 when it was not
// found, 126 when it could not be executed.
func (e *StartError) ExitCode() int {
	if e.Err == syscall.ENOENT || e.Err == syscall.ENOTDIR {
		return 127
	}
	return 126
}

// shellWords are what people type as a command and only a shell understands.
var shellWords = []string{
	".", "alias", "case", "cd", "eval", "exec", "export", "for", "if", "read", "set", "source", "trap", "ulimit",
	"umask", "unset", "until", "wait", "while", "{", "(", "[[",
}

// tooManyProcesses says more than the kernel, which advises to try again.
const tooManyProcesses = "process limit reached: raise the user's limit (ulimit -u) or the container's limit (pids.max)"

// reason says more than the kernel, which has one word for a missing program and for a
// program whose interpreter is missing.
func (e *StartError) reason() string {
	info, err := os.Stat(e.Path)
	file, named := err == nil && info.Mode().IsRegular(), strings.Contains(e.Path, "/")
	switch {
	case e.Path == "":
		return "the command name is empty"
	case e.Err == syscall.ENOENT && file && named:
		return interpreterMissing(e.Path)
	case e.Err == syscall.EAGAIN:
		return tooManyProcesses
	case e.Err == syscall.ENOEXEC:
		return "not an executable for this platform"
	case e.Err == syscall.EACCES && file && named && info.Mode()&0o111 == 0:
		return "it is not executable: chmod +x makes it so"
	case e.Err != syscall.ENOENT:
		return e.Err.Error()
	case file && !named:
		return "not found in PATH: to run the file in the current directory, write ./" + e.Path
	case strings.ContainsFunc(e.Path, unicode.IsSpace):
		return "command not found: to run a whole command line, use sh -c '…'"
	case slices.Contains(shellWords, e.Path):
		return "it is a shell builtin or keyword: use sh -c '…'"
	case named:
		return e.Err.Error()
	case strings.Contains(e.Path, "="):
		return "command not found: to set a variable, use env NAME=VALUE CMD"
	}
	return "not found in PATH"
}

// interpreterMissing says what the file at path needs and this machine does not have.
func interpreterMissing(path string) string {
	line, _, _ := bytes.Cut(beginning(path), []byte("\n"))
	interpreter, script := bytes.CutPrefix(line, []byte("#!"))
	switch {
	case script && bytes.HasSuffix(line, []byte("\r")):
		return "the script has Windows line endings, which break its #! line: fix them with sed -i 's/\\r$//'"
	case script:
		return fmt.Sprintf("its interpreter %s does not exist", shown(string(bytes.TrimSpace(interpreter))))
	}
	return "its dynamic loader does not exist: the binary was built for another system"
}

// binary says whether the file at path is no script, whatever its first line.
func binary(path string) bool {
	line, _, _ := bytes.Cut(beginning(path), []byte("\n"))
	return bytes.IndexByte(line, 0) >= 0
}

// beginning is what the kernel reads of a file to see how to run it.
func beginning(path string) []byte {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, 256))
	return text
}

// shown is a word for a message: quoted when it is empty or has control characters, and
// cut when it is long.
func shown(word string) string {
	const most = 64
	end := ""
	if len(word) > most {
		word, end = strings.ToValidUTF8(word[:most], ""), "…"
	}
	if word == "" || strings.ContainsFunc(word, unicode.IsControl) {
		word = strconv.Quote(word)
	}
	return word + end
}
