package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/fence"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
)

// asCommand is the environment variable that makes the test binary run as cronleader, so that tests can start worker processes.
const asCommand = "CRONLEADER_TEST_AS_COMMAND"

func TestMain(m *testing.M) {
	if os.Getenv(asCommand) != "" {
		main()
		os.Exit(0)
	}
	testenv.Reset()
	os.Setenv(asCommand, "1") // for the worker processes that the demonstration starts
	os.Exit(m.Run())
}

// demoOutput runs the demonstration and returns what it printed.
func demoOutput(t *testing.T, args ...string) (string, error) {
	t.Helper()
	var out strings.Builder
	err := runCommand(t.Context(), append([]string{"show"}, args...), writerFunc(func(p []byte) (int, error) {
		t.Logf("%s", strings.TrimSpace(string(p)))
		return out.Write(p)
	}))
	return out.String(), err
}

// Three workers use a real cluster, and the active worker is killed twice.
func TestNoScheduledRunIsDuplicatedWhenActiveWorkerIsKilled(t *testing.T) {
	binary, err := cluster.Build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for _, by := range []string{byElector, byLocker} {
		t.Run(by, func(t *testing.T) {
			out, err := demoOutput(t, "--conch", binary, "--by", by, "--ttl", "3s", "--every", "300ms")
			if err != nil {
				t.Error(err)
			}
			if strings.Count(out, "*** killed the active worker") != 2 || !strings.Contains(out, "the ticks are correct: ") {
				t.Errorf("the demonstration printed %q, want \"killed the active worker\" twice and \"the ticks are correct\"", out)
			}
		})
	}
}

// Without coordination, every worker runs every tick, and the check must detect that.
func TestWithoutCoordinationSeveralWorkersExecuteSameScheduledRun(t *testing.T) {
	_, err := demoOutput(t, "--by", byNothing, "--kills", "0", "--every", "300ms")
	if err == nil || !strings.Contains(err.Error(), "ran in w") {
		t.Errorf("the demonstration returned %v, want an error about a tick that ran in two workers", err)
	}
}

func TestCheckDetectsMissingRunsDuplicateRunsAndReusedTokens(t *testing.T) {
	at := func(n int) time.Time { return time.UnixMilli(0).Add(time.Duration(n) * time.Second) }
	for says, all := range map[string][]tickRun{
		"no tick ran":                      {},
		"ran in a and in b":                {{due: at(1), worker: "a", token: 1}, {due: at(1), worker: "b", token: 2}},
		"token 1 was used by both a and b": {{due: at(1), worker: "a", token: 1}, {due: at(2), worker: "b", token: 1}},
		"10s passed between the ticks":     {{due: at(1), worker: "a", token: 1}, {due: at(11), worker: "a", token: 1}},
		"correct: 2 ran once each, with 2": {{due: at(1), worker: "a", token: 1}, {due: at(2), worker: "b", token: 2}},
	} {
		file := filepath.Join(t.TempDir(), "ticks.db")
		db, err := openDatabase(t.Context(), file)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range all {
			if err := recordRun(t.Context(), db, r); err != nil {
				t.Fatal(err)
			}
		}
		if err := db.Close(); err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		if err := checkRuns(t.Context(), settings{db: file}, 5*time.Second, &out); err != nil {
			out.WriteString(err.Error())
		}
		if !strings.Contains(out.String(), says) {
			t.Errorf("checkRuns reported %q, want it to contain %q", out.String(), says)
		}
	}
}

func TestRunWithStaleTokenIsNotRecorded(t *testing.T) {
	db, err := openDatabase(t.Context(), filepath.Join(t.TempDir(), "ticks.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	write := func(token sdk.Token) error {
		return recordRun(t.Context(), db, tickRun{due: time.Now(), ran: time.Now(), worker: "w", token: token})
	}
	if err := errors.Join(write(4), write(9), write(9)); err != nil {
		t.Fatal(err)
	}
	if err := write(4); !errors.Is(err, fence.ErrStale) {
		t.Errorf("a write with an older token returned %v, want ErrStale", err)
	}
	if all, err := readRuns(t.Context(), db); err != nil || len(all) != 3 {
		t.Errorf("readRuns returned %d runs and the error %v, want 3 runs (without the rejected run) and no error", len(all), err)
	}
}

func TestInvalidUsageIsRejected(t *testing.T) {
	for _, args := range [][]string{
		{}, {"dance"}, {"run"}, {"check"}, {"run", "--db", "x", "--by", "luck"}, {"run", "--db", "x", "--every", "1ms"},
		{"show", "y"}, {"run", "--bogus"},
	} {
		if err := runCommand(context.Background(), args, io.Discard); !errors.Is(err, errUsage) {
			t.Errorf("runCommand(%q) returned %v, want errUsage", args, err)
		}
	}
}
