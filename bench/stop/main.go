//go:build linux

// Command stop measures how late commands die after their locks are lost. Run it in the directory bench, on an idle machine:
//
//	go run ./stop BINARY...
//
// For each conch binary, it starts commands that ignore SIGTERM, and ends their sessions. A command's deadline is the request to end
// its session plus --kill-after. The next holder may start 0.5 s after that deadline.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// maxCommands limits the commands of one measurement.
const maxCommands = 1024

// counts is a flag with a list of numbers of commands.
type counts []int

func (c *counts) String() string { return fmt.Sprint(*c) }

func (c *counts) Set(text string) error {
	*c = nil
	for field := range strings.FieldsSeq(strings.ReplaceAll(text, ",", " ")) {
		n, err := strconv.Atoi(field)
		if err != nil || n < 1 || n > maxCommands {
			return fmt.Errorf("each number must be between 1 and %d", maxCommands)
		}
		*c = append(*c, n)
	}
	return nil
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "stop:", err)
		os.Exit(1)
	}
}

func run() error {
	shards, locks := counts{4, 256, 1024}, counts{300}
	flag.Var(&shards, "shards", "numbers of commands under one conch elect --shards, separated by commas")
	flag.Var(&locks, "locks", "numbers of separate conch lock calls, separated by commas")
	idle := flag.Int("idle", 3000, "idle processes beside the conch lock calls")
	busy := flag.Bool("busy", false, "after SIGTERM, each command uses all the CPU time that it gets")
	flag.Parse()
	if flag.NArg() == 0 {
		return errors.New("name at least one conch binary")
	}
	var workloads []workload
	for _, n := range shards {
		workloads = append(workloads, workload{commands: n, sharded: true, busy: *busy})
	}
	for _, n := range locks {
		workloads = append(workloads, workload{commands: n, idle: *idle, busy: *busy})
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	fmt.Println("| workload | binary | last death after the deadline | commands that outlived the lock delay |\n| --- | --- | --- | --- |")
	for _, w := range workloads {
		for _, binary := range flag.Args() {
			delays, err := w.measure(ctx, binary)
			if err != nil {
				return fmt.Errorf("%v with %s: %w", w, binary, err)
			}
			last := slices.Max(delays).Round(time.Millisecond).String()
			if slices.Max(delays) >= deathTimeout {
				last = "over " + deathTimeout.String()
			}
			late := slices.DeleteFunc(delays, func(d time.Duration) bool { return d <= lockDelayMargin })
			fmt.Printf("| %v | %s | %s | %d |\n", w, binary, last, len(late))
		}
	}
	return nil
}
