//go:build linux

package procs

import (
	"context"
	"errors"
	"flag"
	"strings"
	"testing"
	"time"
)

// TestReplayCommandReproducesConfig checks that the printed replay command reproduces the configuration.
func TestReplayCommandReproducesConfig(t *testing.T) {
	t.Setenv("CONCH_BINARY", "")
	for _, line := range []string{
		"-for 30s -seed 7 -power",
		"-for 1h2m0s -seed 9 -nodes 5 -arrival 400ms -most 2 -calm 10s -loopback",
		"-seed 3 -cuts 250 -loopback -power",
		"-seed 1 -binary bin/conch-race",
	} {
		var want, got config
		parse := func(c *config, line string) {
			f := flag.NewFlagSet("", flag.PanicOnError)
			c.registerFlags(f)
			_ = f.Parse(strings.Fields(line))
		}
		parse(&want, line)
		want.dir = "somewhere"
		command, ok := strings.CutPrefix(want.replayCommand(), "go run ./chaos procs ")
		if !ok {
			t.Fatalf("the replay command is %q, want the prefix %q", want.replayCommand(), "go run ./chaos procs ")
		}
		parse(&got, command)
		want.dir = "" // Each run has its own directory.
		if got != want {
			t.Errorf("the flags %q are replayed as %q, which parses to %+v, want %+v", line, command, got, want)
		}
	}
	c := config{binary: "a folder/it's"}
	if got := c.replayCommand(); !strings.Contains(got, `-binary 'a folder/it'\''s'`) {
		t.Errorf("the replay command is %s, want the path of the binary quoted for the shell", got)
	}
	t.Setenv("CONCH_BINARY", "bin/x")
	if got := (config{length: time.Minute}).replayCommand(); !strings.HasPrefix(got, "CONCH_BINARY=bin/x go run") {
		t.Errorf("the replay command is %q, want the prefix %q", got, "CONCH_BINARY=bin/x go run")
	}
}

// TestRunDirectoryIsKeptOnlyIfItMayExplainAFailure checks that the directory of a run is kept exactly if it may explain a failure.
func TestRunDirectoryIsKeptOnlyIfItMayExplainAFailure(t *testing.T) {
	ended, end := context.WithCancel(t.Context())
	end()
	some := errors.New("some error")
	for _, c := range []struct {
		what  string
		ctx   context.Context
		nodes bool
		wrong bool
		r     report
		err   error
		want  bool
	}{
		{what: "all went well", ctx: t.Context(), nodes: true, want: true},
		{what: "a violation", ctx: t.Context(), nodes: true, r: report{violations: []string{"x"}}},
		{what: "the run was aborted", ctx: t.Context(), nodes: true, r: report{abortErr: some}},
		{what: "cancelled", ctx: ended, nodes: true, err: some, want: true},
		{what: "cancelled after a violation", ctx: ended, nodes: true, wrong: true, err: some},
		{what: "a node does not start", ctx: t.Context(), nodes: true, err: some},
		{what: "the setup failed before any node started", ctx: t.Context(), err: some, want: true},
	} {
		r := newRunner(c.ctx, config{nodes: 3, dir: t.TempDir()})
		r.started = c.nodes
		if c.wrong {
			r.history.Violation("something")
		}
		if got := r.canDiscardDir(&c.r, c.err); got != c.want {
			t.Errorf("%s: canDiscardDir = %v, want %v", c.what, got, c.want)
		}
	}
}
