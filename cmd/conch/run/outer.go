package run

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// OuterVariable names the sessions of the conch commands that one runs under, but
// for the innermost, which is in CONCH_SESSION.
const OuterVariable = "CONCH_OUTER_SESSIONS"

// outerSessions are those of the conch lock and conch elect commands that this process runs
// under. Their locks stay held while this process runs.
func (a *Program) outerSessions() []string {
	outer, _ := a.Getenv(OuterVariable)
	session, _ := a.Getenv("CONCH_SESSION")
	return strings.Fields(outer + " " + session)
}

// markOuter marks a refusal if an outer conch command is the holder.
func (p *place) markOuter(err error) error {
	var refusal *sdk.Error
	if errors.As(err, &refusal) && refusal.Holder != 0 && slices.Contains(p.a.outerSessions(), refusal.Holder.String()) {
		return OuterHolder{err}
	}
	return err
}

// A conch command under another one names the outer grants in its claim, so that the cell refuses a wait that can never end. It
// does so only if the outer command is seen to wait for it: one in the background gets its lock when the outer one has ended.

// UnderVariable has the process id of the conch command that a command runs under, a checksum of the way to its cell, and the
// tokens of the grants that stay held until the command has ended.
const UnderVariable = "CONCH_UNDER"

// secondLook is after how long a claim that was refused as a deadlock looks again whether the outer command waits for it. That
// command may just have been ending.
const secondLook = 200 * time.Millisecond

// cellMark tells cells apart, whose tokens have nothing to do with each other.
func (a *Program) cellMark() string {
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(a.Cell+" "+a.Endpoints)))
}

// outerGrants are the tokens of the grants that stay held until this process has ended.
func (a *Program) outerGrants() (tokens []sdk.Token) {
	value, _ := a.Getenv(UnderVariable)
	words := strings.Fields(value)
	if len(words) < 3 || words[1] != a.cellMark() {
		return nil
	}
	if pid, err := strconv.Atoi(words[0]); err != nil || !awaitedBy(pid) {
		return nil
	}
	for _, w := range words[2:] {
		t, err := strconv.ParseUint(w, 10, 64)
		if err != nil {
			return nil
		}
		tokens = append(tokens, sdk.Token(t))
	}
	return tokens
}

// underEnv is UnderVariable for a command that runs under the grant with a token.
func (a *Program) underEnv(own sdk.Token) string {
	env := fmt.Sprintf("%s=%d %s", UnderVariable, os.Getpid(), a.cellMark())
	for _, t := range append(a.outerGrants(), own) {
		env += " " + t.String()
	}
	return env
}

// awaitedBy reports whether the conch process with an id cannot go on before this one has ended: it is the parent of a guard, and
// each process between that and this one has one thread and one child, and is blocked waiting for it. Only Linux shows that.
func awaitedBy(conch int) bool {
	for child, pid := os.Getpid(), os.Getppid(); pid > 1; {
		dir := "/proc/" + strconv.Itoa(pid)
		threads, _ := os.ReadDir(dir + "/task")
		onlyChild := func() bool {
			children := ""
			for _, t := range threads {
				children += procFile(dir + "/task/" + t.Name() + "/children")
			}
			return strings.TrimSpace(children) == strconv.Itoa(child)
		}
		_, after, _ := strings.Cut(procFile(dir+"/status"), "\nPPid:")
		parent := 0
		if _, err := fmt.Sscan(after, &parent); err != nil || !onlyChild() {
			return false
		}
		if parent == conch {
			return true
		}
		if len(threads) != 1 || procFile(dir+"/wchan") != "do_wait" || !onlyChild() { // again, or it may wait for a newer one
			return false
		}
		child, pid = pid, parent
	}
	return false
}

// procFile is empty if it cannot be read.
func procFile(name string) string {
	b, _ := os.ReadFile(name)
	return string(b)
}
