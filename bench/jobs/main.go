//go:build linux

// Command jobs measures how long it takes to see many jobs whose records are full. Run it in the directory bench:
//
//	go run ./jobs BINARY...
//
// For each conch binary, it starts one node, and writes the records. It then times conch jobs ls, conch jobs notify, /metrics and the
// Jobs page of the web UI until each has covered all jobs: first on a node that has parsed no record, and then again.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	"github.com/conch-lock/conch/testkit/cluster"
)

// maxJobs is the number of jobs that a node monitors.
const maxJobs = 20_000

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "jobs:", err)
		os.Exit(1)
	}
}

func run() error {
	list := flag.String("jobs", "1000,10000", "numbers of jobs, separated by commas")
	flag.Parse()
	if flag.NArg() == 0 {
		return errors.New("name at least one conch binary")
	}
	var counts []int
	for field := range strings.SplitSeq(*list, ",") {
		n, err := strconv.Atoi(field)
		if err != nil || n < 1 || n > maxJobs {
			return fmt.Errorf("-jobs: %q must be a number between 1 and %d", field, maxJobs)
		}
		counts = append(counts, n)
	}
	cluster.UnsetUserSettings()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	fmt.Println("| Jobs | Interface | Binary | First time, s | Its CPU time, s | Second time, s | Its CPU time, s |")
	fmt.Println("| --- | --- | --- | --- | --- | --- | --- |")
	for _, jobs := range counts {
		if err := compare(ctx, jobs, flag.Args()); err != nil {
			return err
		}
	}
	return nil
}

// compare prints the rows for one number of jobs. The binaries take turns.
func compare(ctx context.Context, jobs int, binaries []string) error {
	var deployments []*deployment
	for _, binary := range binaries {
		d := &deployment{jobs: jobs, binary: binary}
		defer d.close()
		if err := d.start(ctx); err != nil {
			return fmt.Errorf("%s: %w", binary, err)
		}
		deployments = append(deployments, d)
	}
	for _, r := range readers {
		for _, d := range deployments {
			first, second, err := d.measureTwice(ctx, r)
			if err != nil {
				return fmt.Errorf("%s with %s: %w", r.name, d.binary, err)
			}
			fmt.Printf("| %d | %s | %s | %v | %v |\n", jobs, r.name, d.binary, first, second)
		}
	}
	return nil
}
