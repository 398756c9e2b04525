package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/conch-lock/conch/bench/floor"
)

// The words that make this program one of its own helpers.
const (
	roleFloor    = "floor-node"
	roleHolder   = "holder"
	roleOnlooker = "onlooker"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:]); errors.Is(err, flag.ErrHelp) {
		return
	} else if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// run is this program in one of its roles.
func run(ctx context.Context, args []string) error {
	role := ""
	if len(args) > 0 {
		role = args[0]
	}
	switch role {
	case roleFloor:
		return floorNode(args[1:])
	case roleHolder:
		return holder(ctx, args[1:])
	case roleOnlooker:
		return onlooker(ctx, args[1:])
	}
	stages, err := parseStages(args)
	if err != nil {
		return err
	}
	limit := stages[0].limit
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("-limit %v has passed", limit))
	defer cancel()
	return compare(ctx, stages...)
}

// floorNode runs one process of the bare quorum commit, or without a file the bare echo.
func floorNode(args []string) error {
	f := flag.NewFlagSet(roleFloor, flag.ContinueOnError)
	listen, file, followers := f.String("listen", "", ""), f.String("file", "", ""), f.String("followers", "", "")
	if err := f.Parse(args); err != nil {
		return err
	}
	if *file == "" {
		return floor.Echo(*listen)
	}
	return floor.Node(*listen, *file, *followers)
}
