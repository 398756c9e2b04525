//go:build linux

// Command fleet finds the largest fleet of lock holders that survives a failover with TLS, for Conch and etcd. Run it in the directory
// bench, as root on an idle machine:
//
//	go run ./fleet
//
// Each client has its own connections, and holds one lock with a TTL of 10 s. A cgroup limits the CPU of each node, so that the nodes
// are the bottleneck, and not the clients on the same machine. The systems conch and etcd have Go clients. The systems python, node
// and java are Conch with those clients.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/conch-lock/conch/bench/callers"
	"github.com/conch-lock/conch/bench/etcd"
	"github.com/conch-lock/conch/testkit/cluster"
)

const (
	maxClients    = 10_000 // a node's connection limit
	minMillicores = 10     // the kernel's smallest quota
)

// options holds the settings of a run.
type options struct {
	systems      []string
	faults       []string
	sizes        []int // in ascending order
	millicores   int   // the CPU limit of each node, or 0 for none
	withStandbys bool
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "fleet:", err)
		os.Exit(1)
	}
}

func parseOptions(args []string) (o options, err error) {
	f := flag.NewFlagSet("fleet", flag.ContinueOnError)
	systems := f.String("systems", "conch,etcd", "conch, etcd, or Conch with the clients python, node or java; separated by commas")
	faults := f.String("faults", faultKill+","+faultRestart, "kill or hang for the leader, or restart for all nodes; separated by commas")
	sizes := f.String("clients", "300,600,1000,1500,3000,4500", "fleet sizes, separated by commas; a lost lock ends the series")
	f.IntVar(&o.millicores, "millicores", 100, "CPU limit of each node, which needs root; 0 means no limit")
	f.BoolVar(&o.withStandbys, "standbys", false, "half of the clients wait for the locks of the other half")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	if f.NArg() > 0 {
		return o, fmt.Errorf("unexpected argument %q: there are only flags, see -help", f.Arg(0))
	}
	if o.millicores != 0 && o.millicores < minMillicores {
		return o, fmt.Errorf("-millicores must be 0 or at least %d, got %d", minMillicores, o.millicores)
	}
	for word := range strings.SplitSeq(*sizes, ",") {
		n, err := strconv.Atoi(word)
		if err != nil || n < 1 || n > maxClients {
			return o, fmt.Errorf("-clients: %q must be a number from 1 to %d", word, maxClients)
		}
		o.sizes = append(o.sizes, n)
	}
	slices.Sort(o.sizes)
	o.systems, o.faults = strings.Split(*systems, ","), strings.Split(*faults, ",")
	return o, errors.Join(
		checkNames("-systems", o.systems, "conch", "etcd", "python", "node", "java"),
		checkNames("-faults", o.faults, faultKill, faultHang, faultRestart))
}

func checkNames(flagName string, names []string, allowed ...string) error {
	for _, name := range names {
		if !slices.Contains(allowed, name) {
			return fmt.Errorf("%s: %q must be %s", flagName, name, strings.Join(allowed, " or "))
		}
	}
	return nil
}

// checkOpenFiles returns an error if the clients could run out of file descriptors, which would look like a failure of the cluster.
func checkOpenFiles(clients int) error {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return err
	}
	if needed := uint64((nodeCount+1)*clients + 100); needed > limit.Max {
		return fmt.Errorf("%d clients need %d open files, but the limit is %d: raise ulimit -n", clients, needed, limit.Max)
	}
	return nil
}

func run(ctx context.Context, args []string) error {
	o, err := parseOptions(args)
	if err != nil {
		return err
	}
	if err := checkOpenFiles(slices.Max(o.sizes)); err != nil {
		return err
	}
	binaries, err := os.MkdirTemp("", "conch-fleet-bin-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(binaries)
	conchBinary, err := cluster.Build(ctx, binaries)
	if err != nil {
		return err
	}
	fmt.Print(tableHeader)
	var summary strings.Builder
	for _, name := range o.systems {
		newService, err := prepareSystem(ctx, name, binaries)
		if err != nil {
			return err
		}
		for _, fault := range o.faults {
			t := trial{
				conchBinary: conchBinary, newService: newService, fault: fault, millicores: o.millicores, withStandbys: o.withStandbys,
			}
			largest, err := findLargestFleet(os.Stdout, name+" | "+fault, o.sizes, func(n int) (result, error) { return t.run(ctx, n) })
			if err != nil {
				return fmt.Errorf("%s, %s: %w", name, fault, err)
			}
			fmt.Fprintf(&summary, "| %s | %s | %s |\n", name, fault, largest)
		}
	}
	fmt.Print("\n| system | fault | largest fleet that lost no lock |\n| --- | --- | --- |\n", summary.String())
	return nil
}

// prepareSystem builds the programs of a system in dir, and returns the constructor of its service.
func prepareSystem(ctx context.Context, name, dir string) (func(*deployment) service, error) {
	switch name {
	case "conch":
		return func(d *deployment) service { return &conchService{deployment: d} }, nil
	case "etcd":
		var server etcd.System
		err := server.Prepare(ctx, dir)
		return func(d *deployment) service { return &etcdService{deployment: d, binary: server.Binary()} }, err
	default:
		source, err := filepath.Abs("..")
		if err != nil {
			return nil, err
		}
		program, err := callers.Command(ctx, name, source, dir)
		return func(d *deployment) service { return newProgramService(d, name, program) }, err
	}
}

const tableHeader = "| system | fault | clients | lost locks and places | new connections per client, mean | max | fault, s " +
	"| leader's CPU, millicores | leader's memory per client, KB | both followers' | CPU per handshake, ms |\n" +
	"| --- | --- | --- | --- | --- | --- | --- | --- | --- | --- | --- |\n"

// findLargestFleet measures the sizes in turn until one loses a lock, prints a row for each, and describes the largest that lost none.
func findLargestFleet(out io.Writer, label string, sizes []int, measure func(clients int) (result, error)) (string, error) {
	largest := fmt.Sprint("fewer than ", sizes[0])
	for _, clients := range sizes {
		r, err := measure(clients)
		if err != nil {
			return "", fmt.Errorf("%d clients: %w", clients, err)
		}
		lost := strconv.Itoa(r.lost)
		if r.lostBeforeFault {
			lost += ", before the fault"
		}
		most := ""
		if r.maxConnections > 0 {
			most = strconv.Itoa(r.maxConnections)
		}
		fmt.Fprintf(out, "| %s | %d | %s | %.1f | %s | %.0f | %.0f | %.0f | %.0f | %.2f |\n",
			label, clients, lost, r.meanConnections, most, r.faultTime.Seconds(),
			r.leaderMillicores, r.leaderBytes/1000, r.followerBytes/1000, r.handshakeCPU.Seconds()*1000)
		if r.lost > 0 {
			return largest, nil
		}
		largest = strconv.Itoa(clients)
	}
	return largest + ", the largest tried", nil
}
