package cluster

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/testkit/testenv"
)

// TestPanicsAndRacesAreFoundInLog checks that every panic and data race in a log is found, together with the lines that follow it, and that
// nothing else is reported.
func TestPanicsAndRacesAreFoundInLog(t *testing.T) {
	const quiet = `{"level":"info","message":"a value may say \"panic\": or panic: and fatal error: x"}` + "\n" +
		"conch: serve: the node ended: panic: is only a word here\n" +
		"SIGQUIT: quit\nPC=0x1 m=0\n\ngoroutine 1 [running]:\npanic({0x1, 0x2})\n"
	for name, c := range map[string]struct {
		log   string
		found []string // the beginning of each expected crash report
	}{
		"nothing":        {"", nil},
		"all is well":    {quiet, nil},
		"a panic":        {quiet + "panic: boom\n\ngoroutine 7 [running]:\n" + quiet, []string{"panic: boom\n\ngoroutine 7 [running]:\n"}},
		"of the runtime": {"fatal error: concurrent map writes\n", []string{"fatal error: concurrent map writes\n"}},
		"a race": {
			"==================\nWARNING: DATA RACE\nRead at 0x1 by goroutine 7:\n", []string{"WARNING: DATA RACE\nRead at 0x1"},
		},
		"one was caught": {quiet + `{"level":"error","panic":"boom","message":"serving a call panicked"}` +
			"\n" + quiet, []string{`{"level":"error","panic":"boom"`}},
		"two":             {"panic: a\ngoroutine 1\n{}\nnot of it\npanic: b\n", []string{"panic: a\ngoroutine 1\n", "panic: b\n"}},
		"not a whole one": {"panic: bo", nil},
	} {
		found, read, err := findCrashes(strings.NewReader(c.log))
		if err != nil || len(found) != len(c.found) {
			t.Errorf("%s: findCrashes returned %q and the error %v, want %d crashes and no error", name, found, err, len(c.found))
			continue
		}
		if want := int64(strings.LastIndex(c.log, "\n") + 1); read != want {
			t.Errorf("%s: findCrashes read %d bytes, want %d", name, read, want)
		}
		for i, want := range c.found {
			if !strings.HasPrefix(found[i], want) || strings.Contains(found[i], "not of it") {
				t.Errorf("%s: the crash report is %q, want it to start with %q and to have no unrelated line", name, found[i], want)
			}
		}
	}
}

// TestNodePanicIsReportedOnceAndSIGKILLIsNotReportedAsCrash checks that a node's panic is reported once, and that no crash is reported for
// a node that a signal terminates.
func TestNodePanicIsReportedOnceAndSIGKILLIsNotReportedAsCrash(t *testing.T) {
	dir := t.TempDir()
	program := filepath.Join(dir, "crasher")
	script := "#!/bin/sh\necho \"conch: options $GORACE\" >&2\n[ -e " + dir + "/calm ] && kill -9 $$\necho panic: boom >&2\nexit 2\n"
	if err := os.WriteFile(program, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	c, err := New(Config{Binary: program, Dir: dir, Nodes: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	n := c.Nodes()[0]
	if found, err := n.Crashes(); len(found) > 0 || err != nil {
		t.Errorf("Crashes before the first start returned %q and the error %v, want no crash and no error", found, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	life := func(code int, crashes int) {
		t.Helper()
		if err := n.Start(); err != nil {
			t.Fatal(err)
		}
		if got, err := n.Ended(ctx); got != code || err != nil {
			t.Errorf("Ended returned exit code %d and the error %v, want %d and no error", got, err, code)
		}
		if found, err := n.Crashes(); len(found) != crashes || err != nil {
			t.Errorf("Crashes returned %q and the error %v, want %d crashes and no error", found, err, crashes)
		}
		if last, err := n.LastPlainMessage(); !strings.HasSuffix(last, "halt_on_error=1") || err != nil {
			t.Errorf("LastPlainMessage returned %q and the error %v, want the suffix halt_on_error=1 and no error", last, err)
		}
	}
	life(2, 1)
	life(2, 1) // a second crash; the first crash is not reported again
	if err := os.WriteFile(filepath.Join(dir, "calm"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	life(128+int(syscall.SIGKILL), 0)
}
