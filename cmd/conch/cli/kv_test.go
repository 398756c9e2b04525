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

	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/memcell"
	"github.com/conch-lock/conch/testkit/testenv"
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
		c.t.Fatalf("conch %s: got %v, want exit code 0", strings.Join(args, " "), got)
	}
	return got.out
}

func TestKVHistoryOfQuietKeyDoesNotWaitForProgressNotification(t *testing.T) {
	clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
		checkExit(t, "kv put", execute(c, "kv", "put", "quiet", "1"), 0)
		checkExit(t, "kv put", execute(c, "kv", "put", "busy", "1"), 0)
		began := time.Now()
		for range 2 {
			if got := execute(c, "kv", "history", "quiet"); !strings.HasSuffix(got.out, "put quiet = 1\n") {
				t.Errorf("kv history: got %v, want output that ends with %q", got, "put quiet = 1\n")
			}
		}
		checkExit(t, "kv history of an unknown key", execute(c, "kv", "history", "nobody"), 1,
			`history "nobody": no version of this key is recorded`)
		testenv.CheckElapsed(t, began, time.Second, "reading three histories")
	})
}

func TestKVCommandsHandleEdgeCases(t *testing.T) {
	c := startOneNode(t)
	var last struct{ Revision uint64 }
	c.mustRunJSON(&last, "kv", "put", "busy", "1")

	// Future revisions, including the next revision.
	future := strconv.FormatUint(last.Revision+1000, 10)
	for _, args := range [][]string{
		{"kv", "watch", "quiet", "--from-revision", future}, {"locks", "watch", "--from-revision", future},
		{"elections", "observe", "e", "--from-revision", future}, {"kv", "get", "quiet", "--revision", future},
		{"kv", "compact", future},
	} {
		got := c.runCommand(args...)
		checkExit(t, fmt.Sprintf("conch %q", args), got, 1, "not happened yet", future)
	}

	// A failed condition is a definite rejection.
	got := c.runCommand("kv", "put", "quiet", "2", "--if-mod-revision", "1", "-o", "json")
	checkExit(t, "kv put with a false condition", got, 1, `"code":"CONDITION_FAILED"`, `"definite":true`)

	// More data than one response can carry.
	large := strings.Repeat("x", 1<<20)
	for i := range 4 {
		out := c.mustWrite(large, "kv", "put", fmt.Sprintf("large/%d", i), "-", "-o", "json")
		if err := json.Unmarshal([]byte(out), &last); err != nil {
			t.Fatalf("kv put printed %q, want valid JSON: %v", out, err)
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
		first := map[bool]string{false: "large/0", true: "large/3"}[len(args) == 3]
		if len(list.Keys) != 4 {
			t.Errorf("kv get --prefix %q lists %+v, want 4 keys", args, list.Keys)
		} else if list.Keys[0].Key != first {
			t.Errorf("kv get --prefix %q lists %s first, want %s", args, list.Keys[0].Key, first)
		}
		if list.More {
			t.Errorf("kv get --prefix %q reports more keys, want a complete list", args)
		}
	}
	c.mustWrite("", "kv", "del", "large/", "--prefix")

	// A transaction runs completely or not at all, even if the input is too long.
	long := "put cut 1\n" + strings.Repeat("# "+strings.Repeat("x", 1<<20)+"\n", 4) + "del cut\nput cut 2\n"
	if got := c.runWithInput(long, "kv", "txn"); got.code != 64 ||
		!strings.Contains(got.err, "the transaction on standard input must be at most") {
		t.Errorf("kv txn with oversized input: got %v, want exit code 64 and %q in stderr",
			got, "the transaction on standard input must be at most")
	}
	if got := c.runCommand("kv", "get", "cut"); got.code != 1 {
		t.Errorf("kv get of a key from the rejected transaction: got %v, want exit code 1", got)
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
	checkTxn := func(what, input string, code int, inStdout ...string) {
		t.Helper()
		got := c.runWithInput(input, "kv", "txn", "-o", "json")
		checkExit(t, what, got, code)
		for _, want := range inStdout {
			if !strings.Contains(got.out, want) {
				t.Errorf("%s: stdout is %s, want %s in it", what, got.out, want)
			}
		}
	}
	checkTxn("kv txn with true conditions", compares+"put t 2\nput new n\nget t\nget prefix new\ndel owned\nelse\nput wrong 1\n", 0,
		`"succeeded":true,"results":[{"put":true},{"put":true},{"keys":[{"key":"t","value":"2"`, `{"deleted":1}`)
	checkTxn("kv txn with a wrong token", fmt.Sprintf("if lock fence = %d\nput wrong 1\nelse\nget t\nput t 3\ndel prefix ne\n", token+1), 1,
		`"succeeded":false,"results":[{"keys":[{"key":"t","value":"2"`, `{"put":true},{"deleted":1}`)
	for _, k := range []string{"wrong", "new", "owned"} {
		if got := c.runCommand("kv", "get", k); got.code != 1 {
			t.Errorf("kv get of the absent key %s: got %v, want exit code 1", k, got)
		}
	}
	if err := os.WriteFile(filepath.Join(h.dir, "end"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if got := h.waitForExit(); got.code != 0 {
		t.Errorf("the holder of the lock: got %v, want exit code 0", got)
	}

	// Compacting again without a revision is not an error.
	c.mustRun("kv", "compact")
	c.mustRun("kv", "compact")
	var status struct{ Compacted_revision uint64 }
	c.mustRunJSON(&status, "status")
	if got := c.runCommand("kv", "compact", strconv.FormatUint(status.Compacted_revision, 10)); got.code != 1 ||
		!strings.Contains(got.err, "compacted") {
		t.Errorf("kv compact of a compacted revision: got %v, want exit code 1 and %q in stderr", got, "compacted")
	}

	// With --prefix, an empty KEY selects all keys, for del as for get.
	if out := c.mustRun("kv", "del", "", "--prefix"); !strings.HasPrefix(out, "deleted ") || out == "deleted 0\n" {
		t.Errorf("kv del of all keys printed %q, want a count above 0", out)
	}
	if out := c.mustRun("kv", "get", "", "--prefix", "--keys-only"); strings.Contains(out, "quiet") {
		t.Errorf("kv get after deleting all keys: got %q, want no %q in output", out, "quiet")
	}
}
