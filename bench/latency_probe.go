package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/conch-lock/conch/bench/conch"
	"github.com/conch-lock/conch/bench/load"
	"github.com/conch-lock/conch/bench/process"
	"github.com/conch-lock/conch/bench/system"
)

const (
	probeTTL     = 10 * time.Minute // longer than the longest stall of any system
	probeClients = 64               // each client may have a thousand outstanding requests
)

// runLatencyProbe acquires and releases locks continuously. For each line on the standard input, the probe prints the
// acquire latencies since the previous line.
func runLatencyProbe(ctx context.Context, args []string) error {
	f := flag.NewFlagSet(roleLatencyProbe, flag.ContinueOnError)
	name, endpoints, recipe := f.String("system", "", ""), f.String("endpoints", "", ""), f.Int("recipe", 0, "")
	if err := f.Parse(args); err != nil {
		return err
	}
	sys := systemNamed(conch.Other, system.DefaultNodes, *name) // The system is only used to connect clients.
	if sys == nil {
		return fmt.Errorf("no system is called %q", *name)
	}
	fleet, err := sys.Dial(ctx, strings.Split(*endpoints, ","), *recipe, probeClients, probeTTL)
	if err != nil {
		return err
	}
	defer fleet.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	requests, answers := make(chan chan<- load.Waits), make(chan load.Waits, 1)
	go load.Onlook(ctx, fleet.Clients, requests)
	out := json.NewEncoder(os.Stdout)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		requests <- answers
		if err := out.Encode(<-answers); err != nil {
			return err
		}
	}
	return nil
}

// startLatencyProbe starts this program as a latency probe. The process ends when stop is called or ctx ends.
func startLatencyProbe(
	ctx context.Context, self string, sys system.System, cluster system.Cluster, recipe int,
) (waits func(context.Context) (load.Waits, error), stop func(), err error) {
	cmd := exec.CommandContext(ctx, self, roleLatencyProbe, "-system", sys.Name(),
		"-endpoints", strings.Join(cluster.Endpoints(), ","), "-recipe", strconv.Itoa(recipe))
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, nil, err
	}
	// The probe and the servers get a higher CPU priority, because in production the clients that run bulk operations
	// would have their own machines.
	favoured := []int{cmd.Process.Pid}
	for _, server := range cluster.Servers() {
		favoured = append(favoured, server.PID())
	}
	for _, pid := range favoured {
		if err := process.Precede(pid); err != nil && !errors.Is(err, os.ErrPermission) {
			return nil, nil, err
		}
	}
	answers := json.NewDecoder(out)
	waits = func(context.Context) (w load.Waits, err error) {
		_, err = io.WriteString(in, "\n")
		if err == nil {
			err = answers.Decode(&w)
		}
		if err != nil {
			err = errors.Join(errors.New("the onlooker does not answer"), err)
		}
		return w, err
	}
	stop = func() {
		_ = in.Close() // Closing the standard input ends the probe.
		_ = cmd.Wait() // The probe prints its own errors to the standard error.
	}
	return waits, stop, nil
}
