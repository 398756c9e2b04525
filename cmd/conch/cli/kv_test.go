package cli

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/testing/testenv"
	"github.com/conch-lock/conch/sdk"
)

// runWithInput runs a command with a standard input.
func (c *testCluster) runWithInput(input string, args ...string) commandResult {
	c.t.Helper()
	cmd := c.newCommand(args...)
	cmd.Stdin = strings.NewReader(input)
	return runToExit(c.t, cmd)
}

// mustWrite runs a write that is safe to repeat, and returns its output. It repeats the write while the outcome is unknown, which
// happens when a busy machine stalls a node.
func (c *testCluster) mustWrite(input string, args ...string) string {
	c.t.Helper()
	var got commandResult
	waitUntil(c.t, "the outcome of the write is known", func() bool {
		got = c.runWithInput(input, args...)
		return !strings.Contains(got.err, sdk.ErrUnknownOutcome.Error())
	})
	if got.code != 0 {
		c.t.Fatalf("conch %s: exit status %d: %s", strings.Join(args, " "), got.code, got.err)
	}
	return got.out
}

// checkKVEdgeCases is the part of TestCluster that checks edge cases of the kv commands.
func checkKVEdgeCases(t *testing.T, c *testCluster) {
	// The history of a key that has not changed recently, while other keys have changed.
	c.mustRun("kv", "put", "quiet", "1")
	var last struct{ Revision uint64 }
	c.mustRunJSON(&last, "kv", "put", "busy", "1")
	watch := testenv.StartStopwatch(t)
	for range 2 {
		if out := c.mustRun("kv", "history", "quiet"); !strings.HasSuffix(out, "put quiet = 1\n") {
			t.Errorf("history: %q", out)
		}
	}
	got := c.runCommand("kv", "history", "nobody")
	if got.code != 1 || !strings.Contains(got.err, `history "nobody": no version of this key is recorded`) {
		t.Errorf("history of an unknown key: exit status %d: %s", got.code, got.err)
	}
	watch.AtMost(t, 4*time.Second, "reading three histories, which wait for no mark of progress,")

	// Future revisions, including the next revision.
	future := strconv.FormatUint(last.Revision+1000, 10)
	for _, args := range [][]string{
		{"kv", "watch", "quiet", "--from-revision", future}, {"locks", "watch", "--from-revision", future},
		{"elections", "observe", "e", "--from-revision", future}, {"kv", "get", "quiet", "--revision", future},
		{"kv", "compact", future},
	} {
		got := c.runCommand(args...)
		if got.code != 1 || !strings.Contains(got.err, "not happened yet") || !strings.Contains(got.err, future) {
			t.Errorf("%v: exit status %d: %s", args, got.code, got.err)
		}
	}

	// A failed condition is a definite rejection.
	if got := c.runCommand("kv", "put", "quiet", "2", "--if-mod-revision", "1", "-o", "json"); got.code != 1 ||
		!strings.Contains(got.err, `"code":"CONDITION_FAILED"`) || !strings.Contains(got.err, `"definite":true`) {
		t.Errorf("put: exit status %d: %s", got.code, got.err)
	}

	// More data than one response can carry.
	large := strings.Repeat("x", 1<<20)
	for i := range 4 {
		out := c.mustWrite(large, "kv", "put", fmt.Sprintf("large/%d", i), "-", "-o", "json")
		if err := json.Unmarshal([]byte(out), &last); err != nil {
			t.Fatalf("put: %v in %s", err, out)
		}
	}
	for _, args := range [][]string{
		{}, {"--order", "mod", "--descending"}, {"--limit", "4"}, {"--revision", strconv.FormatUint(last.Revision, 10)},
	} {
		var list struct {
			Keys []struct{ Key string }
			More bool
		}
		c.mustRunJSON(&list, append([]string{"kv", "get", "large/", "--prefix"}, args...)...)
		if len(list.Keys) != 4 || list.More || list.Keys[0].Key != map[bool]string{false: "large/0", true: "large/3"}[len(args) == 3] {
			t.Errorf("%v: %+v", args, list)
		}
	}
	c.mustWrite("", "kv", "del", "large/", "--prefix")

	// A transaction runs completely or not at all, even if the input is too long.
	long := "put cut 1\n" + strings.Repeat("# "+strings.Repeat("x", 1<<20)+"\n", 4) + "del cut\nput cut 2\n"
	if got := c.runWithInput(long, "kv", "txn"); got.code != 64 ||
		!strings.Contains(got.err, "the transaction on standard input must be at most") {
		t.Errorf("txn: exit status %d: %s", got.code, got.err)
	}
	if got := c.runCommand("kv", "get", "cut"); got.code != 1 {
		t.Errorf("a part of a transaction was run: %s", got.out)
	}

	// Every compare, and all operations in both branches.
	h := c.holdLock("fence")
	var lock lockJSON
	c.mustRunJSON(&lock, "locks", "show", "fence")
	owner, token := lock.Holders[0].Session, lock.Token
	c.mustRun("kv", "put", "t", "1")
	var key struct{ Create_revision, Mod_revision uint64 }
	c.mustRunJSON(&key, "kv", "get", "t", "-o", "json")
	c.mustRun("kv", "put", "owned", "o", "--session", strconv.FormatUint(owner, 10))
	compares := fmt.Sprintf(
		"if value t = 1\nif value t != 2\nif version t = 1\nif version t < 2\nif create t = %d\nif mod t = %d\nif mod t > 1\n"+
			"if session owned = %d\nif session t = 0\nif version none = 0\nif lock fence = %d\n",
		key.Create_revision, key.Mod_revision, owner, token)
	if got := c.runWithInput(
		compares+"put t 2\nput new n\nget t\nget prefix new\ndel owned\nelse\nput wrong 1\n", "kv", "txn", "-o", "json",
	); got.code != 0 ||
		!strings.Contains(got.out, `"succeeded":true,"results":[{"put":true},{"put":true},{"keys":[{"key":"t","value":"2"`) ||
		!strings.Contains(got.out, `{"deleted":1}`) {
		t.Errorf("txn: exit status %d: %s%s", got.code, got.out, got.err)
	}
	if got := c.runWithInput(
		fmt.Sprintf("if lock fence = %d\nput wrong 1\nelse\nget t\nput t 3\ndel prefix ne\n", token+1), "kv", "txn", "-o", "json",
	); got.code != 1 ||
		!strings.Contains(got.out, `"succeeded":false,"results":[{"keys":[{"key":"t","value":"2"`) ||
		!strings.Contains(got.out, `{"put":true},{"deleted":1}`) {
		t.Errorf("txn: exit status %d: %s%s", got.code, got.out, got.err)
	}
	for _, k := range []string{"wrong", "new", "owned"} {
		if got := c.runCommand("kv", "get", k); got.code != 1 {
			t.Errorf("kv get %s: exit status %d: %s", k, got.code, got.out)
		}
	}
	if err := os.WriteFile(filepath.Join(h.dir, "end"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if got := h.waitForExit(); got.code != 0 {
		t.Errorf("the holder of the lock: exit status %d: %s", got.code, got.err)
	}

	// Compacting again without a revision is not an error.
	c.mustRun("kv", "compact")
	c.mustRun("kv", "compact")
	var status struct{ Compacted_revision uint64 }
	c.mustRunJSON(&status, "status")
	if got := c.runCommand("kv", "compact", strconv.FormatUint(status.Compacted_revision, 10)); got.code != 1 ||
		!strings.Contains(got.err, "compacted") {
		t.Errorf("compact: exit status %d: %s", got.code, got.err)
	}

	// With --prefix, an empty KEY selects all keys, for del as for get.
	if out := c.mustRun("kv", "del", "", "--prefix"); !strings.HasPrefix(out, "deleted ") || out == "deleted 0\n" {
		t.Errorf("del: %q", out)
	}
	if out := c.mustRun("kv", "get", "", "--prefix", "--keys-only"); strings.Contains(out, "quiet") {
		t.Errorf("keys that were deleted: %q", out)
	}
}
