//go:build unix

package main

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// fakeGo stands in for the go command. It prints its user and its arguments, and skips three tests without root.
const fakeGo = `#!/bin/sh
if [ "$1" = list ]; then
	printf 'm/a m\nm/b m\n'
	exit
fi
echo "uid $(id -u) in $HOME: $*"
skip() {
	printf '{"Action":"output","Package":"m/a","Test":"%s","Output":"    a_test.go:1: %s"}\n' "$1" "$2"
	printf '{"Action":"skip","Package":"m/a","Test":"%s"}\n' "$1"
}
if [ "$(id -u)" != 0 ]; then
	skip TestMount 'needs root: it mounts'
	skip 'TestFaults/disk_(full)' 'needs root: it mounts'
	skip TestJava 'java is missing'
fi
`

func TestOnlyTestsThatNeedRootGetRoot(t *testing.T) {
	testenv.RequireRoot(t, "it runs steps as another user")
	dir, err := os.MkdirTemp("", "runner-") // Unlike t.TempDir, this directory has no private parent.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "go"), []byte(fakeGo), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))

	var progress bytes.Buffer
	e := newExecutor(dir, &progress)
	e.account = &account{name: "tester", home: "/home/tester", uid: 12345, gid: 12345}
	results := e.runWithLeastPrivilege(t.Context(), []step{
		{name: "chaos", command: []string{"go", "run"}, needsRoot: true, exclusive: true},
		{name: "unit", packages: []string{"./..."}, flags: []string{"-race"}, tier: tier.Quick},
	})

	runs := slices.DeleteFunc(strings.Split(progress.String(), "\n"), func(line string) bool { return !strings.HasPrefix(line, "uid ") })
	want := []string{
		"uid 12345 in /home/tester: test -json -race m/a m/b",
		`uid 0 in /home/tester: test -json -race -run=^TestMount$|^TestFaults$/^disk_\(full\)$ m/a`,
		"uid 0 in /home/tester: run",
	}
	if !slices.Equal(runs, want) {
		t.Errorf("the runner invoked the go command as\n%s\nwant\n%s", strings.Join(runs, "\n"), strings.Join(want, "\n"))
	}
	if want := []skippedTest{{"m/a", "TestJava", "java is missing"}}; !slices.Equal(results[0].skips, want) {
		t.Errorf("the summary would list %v as skipped, want %v", results[0].skips, want)
	}
}
