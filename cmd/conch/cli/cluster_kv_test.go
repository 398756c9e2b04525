package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

func TestKVCommandsReadWriteAndDeleteKeys(t *testing.T) {
	c := startOneNode(t)
	c.mustRun("kv", "put", "k", "1", "--if-absent")
	if got := c.runCommand("kv", "put", "k", "2", "--if-absent"); got.code != 1 {
		t.Errorf("kv put --if-absent of an existing key: got %v, want exit code 1", got)
	}
	if out := c.mustRun("kv", "get", "k"); out != "1\n" {
		t.Errorf("kv get: got %q, want %q", out, "1\n")
	}
	txn := c.newCommand("kv", "txn")
	txn.Stdin = strings.NewReader("if value k = 1\nput k 3\nget k\n")
	if got := runToExit(t, txn); got.code != 0 {
		t.Errorf("kv txn with a true condition: got %v, want exit code 0", got)
	}
	c.mustRun("kv", "del", "k", "--if-value", "3")
	if got := c.runCommand("kv", "get", "k"); got.code != 1 {
		t.Errorf("kv get of a deleted key: got %v, want exit code 1", got)
	}
	if out := c.mustRun("kv", "history", "k"); strings.Count(out, "\n") != 3 || !strings.HasSuffix(out, "delete k\n") {
		t.Errorf("kv history printed %q, want 3 lines, the last with the deletion", out)
	}
	txn = c.newCommand("kv", "txn", "-o", "json")
	txn.Stdin = strings.NewReader("if version dir/a = 0\nput dir/a 1\nput dir/b 2\nget prefix dir/\n")
	if got := runToExit(t, txn); got.code != 0 || !strings.Contains(got.out, `"keys":[{"key":"dir/a"`) {
		t.Errorf("kv txn with get prefix: got %v, want exit code 0 and %q in stdout", got, `"keys":[{"key":"dir/a"`)
	}
	txn = c.newCommand("kv", "txn", "-o", "json")
	txn.Stdin = strings.NewReader("del prefix dir/\n")
	if got := runToExit(t, txn); got.code != 0 || !strings.Contains(got.out, `"deleted":2`) {
		t.Errorf("kv txn with del prefix: got %v, want exit code 0 and %q in stdout", got, `"deleted":2`)
	}
	for _, k := range []string{"s/1", "s/2", "s/3"} {
		c.mustRun("kv", "put", k, "v")
	}
	if out := c.mustRun("kv", "get", "s/", "--prefix", "--count-only"); out != "3\n" {
		t.Errorf("kv get --count-only: got %q, want %q", out, "3\n")
	}
	if out := c.mustRun("kv", "get", "s/", "--prefix", "--keys-only", "--descending", "--limit", "2"); out != "s/3\ns/2\n" {
		t.Errorf("kv get --descending: got %q, want %q", out, "s/3\ns/2\n")
	}
	c.mustRun("kv", "compact")
	if got := c.runCommand("kv", "watch", "k", "--from-revision", "1"); got.code != 1 || !strings.Contains(got.err, "compacted") {
		t.Errorf("kv watch from a compacted revision: got %v, want exit code 1 and %q in stderr", got, "compacted")
	}
}

func TestKVWatchRunsCommandForEachChange(t *testing.T) {
	c := startOneNode(t)
	dir := t.TempDir()
	var first struct{ Revision uint64 }
	c.mustRunJSON(&first, "kv", "put", "w", "1")
	c.mustRun("kv", "put", "w", "2")
	c.mustRun("kv", "del", "w")
	watch := c.newCommand("kv", "watch", "w", "--prev", "--from-revision", strconv.FormatUint(first.Revision, 10), "--",
		"sh",
		"-c", `echo "$CONCH_EVENT ${CONCH_VALUE-none} ${CONCH_PREV_VALUE-none}" >> seen; test "${CONCH_VALUE-none}" != last || exit 5`)
	var errs bytes.Buffer
	watch.Dir, watch.Stderr = dir, &errs
	if err := watch.Start(); err != nil {
		t.Fatal(err)
	}
	c.mustRun("kv", "put", "w", "last")
	_ = watch.Wait()
	seen, _ := os.ReadFile(filepath.Join(dir, "seen"))
	if want := "put 1 none\nput 2 1\ndelete none 2\nput last none\n"; string(seen) != want || watch.ProcessState.ExitCode() != 5 {
		t.Errorf("kv watch: got exit code %d and the events %q, want 5 and %q; stderr: %s",
			watch.ProcessState.ExitCode(), seen, want, errs.String())
	}
}
