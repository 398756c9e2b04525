package run

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// OuterVariable is the environment variable that lists the sessions of the enclosing conch commands. The innermost session is in
// CONCH_SESSION instead.
const OuterVariable = "CONCH_OUTER_SESSIONS"

// outerSessions returns the session IDs of the conch lock and conch elect commands that this process runs under. Their locks
// stay held while this process runs.
func (a *Program) outerSessions() []string {
	outer, _ := a.Getenv(OuterVariable)
	session, _ := a.Getenv("CONCH_SESSION")
	return strings.Fields(outer + " " + session)
}

// wrapIfOuterHolder wraps a rejection in OuterHolderError if the lock's holder is an enclosing conch command.
func (p *waiter) wrapIfOuterHolder(err error) error {
	var rejection *sdk.Error
	if errors.As(err, &rejection) && rejection.Holder != 0 && slices.Contains(p.program.outerSessions(), rejection.Holder.String()) {
		return OuterHolderError{err}
	}
	return err
}

// A nested conch command declares the locks of the enclosing commands in its request, so that the cell rejects a wait that can
// never end. It does so only if the enclosing command is visibly waiting for it. A nested command that runs in the background
// simply gets its lock once the enclosing command has ended.

// UnderVariable is the environment variable that describes the enclosing conch command. It holds that command's process ID, a
// checksum of its cell and endpoints, and the tokens of the locks that stay held until the child has ended.
const UnderVariable = "CONCH_UNDER"

var enclosingCommandPattern = regexp.MustCompile(`^\d+ [0-9a-f]{8}( \d+)+$`)

// enclosingCommand is the content of UnderVariable.
type enclosingCommand struct {
	pid          int
	cellChecksum string
	tokens       []sdk.Token // at least one; the command's own token is the last
}

// parseEnclosingCommand parses a value of UnderVariable. It returns false if no conch command wrote the value.
func parseEnclosingCommand(value string) (enclosingCommand, bool) {
	if !enclosingCommandPattern.MatchString(value) {
		return enclosingCommand{}, false
	}
	words := strings.Fields(value)
	pid, err := strconv.Atoi(words[0])
	if err != nil {
		return enclosingCommand{}, false
	}
	command := enclosingCommand{pid: pid, cellChecksum: words[1]}
	for _, word := range words[2:] {
		token, err := strconv.ParseUint(word, 10, 64)
		if err != nil {
			return enclosingCommand{}, false
		}
		command.tokens = append(command.tokens, sdk.Token(token))
	}
	return command, true
}

// DescribesEnclosingCommand reports whether a conch command wrote this value of UnderVariable. Users set the same variable to a
// path, for the --under flag.
func DescribesEnclosingCommand(value string) bool {
	_, ok := parseEnclosingCommand(value)
	return ok
}

// deadlockRecheckDelay is how long to wait after ErrDeadlock before checking again that the enclosing command still waits for
// this process. That command may have been about to end.
const deadlockRecheckDelay = 200 * time.Millisecond

// cellChecksum identifies the cell and its endpoints, because tokens from different cells are unrelated.
func (a *Program) cellChecksum() string {
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(a.Cell+" "+a.Endpoints)))
}

// outerTokens returns the tokens of the locks that enclosing conch commands hold until this process has ended.
func (a *Program) outerTokens() []sdk.Token {
	value, _ := a.Getenv(UnderVariable)
	outer, ok := parseEnclosingCommand(value)
	if !ok || outer.cellChecksum != a.cellChecksum() || !isAwaitedBy(outer.pid) {
		return nil
	}
	return outer.tokens
}

// underEnv returns the UnderVariable entry for a child that runs under the lock with the token own.
func (a *Program) underEnv(own sdk.Token) string {
	env := fmt.Sprintf("%s=%d %s", UnderVariable, os.Getpid(), a.cellChecksum())
	for _, t := range append(a.outerTokens(), own) {
		env += " " + t.String()
	}
	return env
}

// isFromOtherCell reports whether an environment entry is the UnderVariable of a holder that got the same token in another cell.
func (a *Program) isFromOtherCell(entry string, token sdk.Token) bool {
	value, ok := strings.CutPrefix(entry, UnderVariable+"=")
	if !ok {
		return false
	}
	holder, ok := parseEnclosingCommand(value)
	return ok && holder.cellChecksum != a.cellChecksum() && holder.tokens[len(holder.tokens)-1] == token
}

// isAwaitedBy reports whether the conch process with the given ID cannot continue until this process has ended. That process
// must be the parent of the guard, whose main thread must have one child; the guard's signal probe belongs to another thread. Each
// process below the guard must have one thread and one child, and be blocked in wait. The check needs /proc, so it succeeds only on
// Linux.
func isAwaitedBy(conch int) bool {
	for child, pid := os.Getpid(), os.Getppid(); pid > 1; {
		dir := "/proc/" + strconv.Itoa(pid)
		threads, _ := os.ReadDir(dir + "/task")
		onlyChild := func() bool {
			children := readProcFile(dir + "/task/" + strconv.Itoa(pid) + "/children")
			return strings.TrimSpace(children) == strconv.Itoa(child)
		}
		_, after, _ := strings.Cut(readProcFile(dir+"/status"), "\nPPid:")
		parent := 0
		if _, err := fmt.Sscan(after, &parent); err != nil || !onlyChild() {
			return false
		}
		if parent == conch {
			return true
		}
		// Check the children again, because the process may now be waiting for a newer child.
		if len(threads) != 1 || readProcFile(dir+"/wchan") != "do_wait" || !onlyChild() {
			return false
		}
		child, pid = pid, parent
	}
	return false
}

// readProcFile returns the content of a file in /proc, or "" if it cannot be read.
func readProcFile(name string) string {
	b, _ := os.ReadFile(name)
	return string(b)
}
