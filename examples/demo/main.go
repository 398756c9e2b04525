// Demo shows Conch's main use case with real processes on this machine, and checks the outcome. Several batch runners compete
// for one lock while the cluster's leader is killed with SIGKILL. With --cut, the network of the runner that holds the lock is
// cut instead.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

// demoTimeout is the timeout of the whole demonstration. It is long enough for a busy machine.
const demoTimeout = 5 * time.Minute

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, demoTimeout)
	defer cancel()
	binDir := "."
	if self, err := os.Executable(); err == nil {
		binDir = filepath.Dir(self)
	}
	var d demo
	flag.StringVar(&d.conch, "conch", filepath.Join(binDir, "conch"), "path of the conch `binary`")
	flag.StringVar(&d.batchjob, "batchjob", filepath.Join(binDir, "batchjob"), "path of the batchjob `binary`")
	flag.IntVar(&d.files, "files", 48, "number of files to process")
	flag.IntVar(&d.runners, "runners", 5, "number of runners")
	flag.DurationVar(&d.pace, "pace", 100*time.Millisecond, "processing time per file")
	cut := flag.Bool("cut", false, "run the batch under conch lock, and cut the holder's network instead of killing the leader")
	flag.Parse()
	if *cut && !anyFlagSet("files", "runners", "pace") { // the cut takes several seconds, and each command processes several files
		d.files, d.runners, d.pace = 12, 3, 700*time.Millisecond
	}
	if flag.NArg() > 0 || d.files < 6 || d.runners < 1 {
		fmt.Fprintln(os.Stderr, "demo: --files must be at least 6, --runners at least 1, and there must be no arguments; see --help")
		os.Exit(64)
	}
	d.out = os.Stdout
	run := d.runFailover
	if *cut {
		run = d.runPartition
	}
	if err := run(ctx); err != nil {
		fmt.Fprintf(os.Stderr, "\nFAILED: %v\n", err)
		os.Exit(1)
	}
}

// anyFlagSet reports whether any of the named flags was set.
func anyFlagSet(names ...string) (yes bool) {
	flag.Visit(func(f *flag.Flag) { yes = yes || slices.Contains(names, f.Name) })
	return yes
}
