//go:build linux

// Command slow measures lock cycles on Conch and etcd while one part of a cluster of three nodes is slow. Run it in the directory
// bench, on an idle machine with strace:
//
//	go run ./slow
//
// Each figure comes from a fresh cluster. The README of the benchmark explains the method.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/conch-lock/conch/bench/conch"
	"github.com/conch-lock/conch/bench/etcd"
	"github.com/conch-lock/conch/bench/table"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "slow:", err)
		os.Exit(1)
	}
}

func run() error {
	length := flag.Duration("time", 8*time.Second, "how long each cluster is measured")
	flag.Parse()
	if *length < time.Second || *length > time.Hour || flag.NArg() > 0 {
		return errors.New("the only argument is -time, which must be between 1s and 1h")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	cache, err := os.UserCacheDir()
	if err != nil {
		return err
	}
	cache = filepath.Join(cache, "conch-bench")
	if err := os.MkdirAll(cache, 0o755); err != nil {
		return err
	}
	subjects := []subject{
		// Conch appends to its log with pwrite64 and O_DSYNC.
		{Placeable: &conch.System{}, syncCalls: "pwrite64,fdatasync,fsync"},
		{Placeable: &etcd.System{}, syncCalls: "fdatasync,fsync"},
	}
	for _, s := range subjects {
		if err := s.Prepare(ctx, cache); err != nil {
			return err
		}
		fmt.Println(s.Settings()[0])
	}
	fmt.Println("\n| Slow part | Conch, median | Conch, p99 | etcd, median | etcd, p99 | Speed-up of the median |")
	fmt.Println("| --- | --- | --- | --- | --- | --- |")
	for _, p := range parts {
		row, medians := "| "+p.name, []float64{}
		for _, s := range subjects {
			times, err := s.measure(ctx, cache, p, *length)
			if err != nil {
				return fmt.Errorf("%s, slow part %q: %w", s.Name(), p.name, err)
			}
			median := table.Quantile(times, 0.5)
			row += fmt.Sprintf(" | %.1f ms | %.1f ms", median, table.Quantile(times, 0.99))
			medians = append(medians, median)
		}
		fmt.Printf("%s | %.1f× |\n", row, medians[1]/medians[0])
	}
	return nil
}
