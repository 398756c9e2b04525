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

	"github.com/conch-lock/conch/internal/shellcmd"
)

// StartError means that the command could not be started, so nothing is running.
type StartError struct {
	Path string
	Err  error // a syscall.Errno
}

// Error names the binary, why it cannot be run, and what to do about it.
func (e *StartError) Error() string {
	return fmt.Sprintf("cannot run %s: %s", quoteForMessage(e.Path), e.reason())
}

// Unwrap returns the errno.
func (e *StartError) Unwrap() error { return e.Err }

// ExitCode returns the exit code that shells use: 127 if the command was not found, and 126 if it could not be executed.
func (e *StartError) ExitCode() int {
	if e.Err == syscall.ENOENT || e.Err == syscall.ENOTDIR {
		return 127
	}
	return 126
}

// shellWords lists shell builtins and keywords that users may mistake for commands.
var shellWords = []string{
	".", "alias", "case", "cd", "eval", "exec", "export", "for", "if", "read", "set", "source", "trap", "ulimit",
	"umask", "unset", "until", "wait", "while", "{", "(", "[[",
}

// processLimitMessage replaces the kernel's text for EAGAIN, which only advises trying again.
const processLimitMessage = "process limit reached: raise the user's limit (ulimit -u) or the container's limit (pids.max)"

// reason explains the errno in more detail. For example, the kernel returns ENOENT both for a missing binary and for a missing
// interpreter.
func (e *StartError) reason() string {
	info, err := os.Stat(e.Path)
	file, named := err == nil && info.Mode().IsRegular(), strings.Contains(e.Path, "/")
	switch {
	case e.Path == "":
		return "the command name is empty"
	case e.Err == syscall.ENOENT && file && named:
		return describeMissingInterpreter(e.Path)
	case e.Err == syscall.EAGAIN:
		return processLimitMessage
	case e.Err == syscall.ENOEXEC:
		return "not an executable for this platform"
	case e.Err == syscall.EACCES && file && named && info.Mode()&0o111 == 0:
		return "it is not executable: chmod +x makes it so"
	case e.Err != syscall.ENOENT:
		return e.Err.Error()
	case file && !named:
		return "not found in PATH: to run the file in the current directory, write " + shellcmd.Quote("./"+e.Path)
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

// describeMissingInterpreter says which interpreter or dynamic loader the file at path needs and this machine lacks.
func describeMissingInterpreter(path string) string {
	line, _, _ := bytes.Cut(readFileHeader(path), []byte("\n"))
	interpreter, script := bytes.CutPrefix(line, []byte("#!"))
	switch {
	case script && bytes.HasSuffix(line, []byte("\r")):
		return "the script has Windows line endings, which break its #! line: fix them with sed -i 's/\\r$//'"
	case script:
		return fmt.Sprintf("its interpreter %s does not exist", quoteForMessage(string(bytes.TrimSpace(interpreter))))
	}
	return "its dynamic loader does not exist: the binary was built for another system"
}

// isBinaryFile reports whether the first line of the file contains a NUL byte, which means that it is not a script.
func isBinaryFile(path string) bool {
	line, _, _ := bytes.Cut(readFileHeader(path), []byte("\n"))
	return bytes.IndexByte(line, 0) >= 0
}

// readFileHeader returns the first 256 bytes of a file, which the kernel reads to decide how to execute it.
func readFileHeader(path string) []byte {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, 256))
	return text
}

// quoteForMessage prepares a word for an error message. It truncates a long word, and quotes a word that is empty or has control
// characters.
func quoteForMessage(word string) string {
	const maxBytes = 64
	end := ""
	if len(word) > maxBytes {
		word, end = strings.ToValidUTF8(word[:maxBytes], ""), "…"
	}
	if word == "" || strings.ContainsFunc(word, unicode.IsControl) {
		word = strconv.Quote(word)
	}
	return word + end
}
