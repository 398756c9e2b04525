// Cost compares conch serve with etcd under the same load of etcd's own Go client, in turns:
//
//	go run ./cost -clients 64 -rounds 3
//	go run ./cost -clients 256 -watchers 10000 -leases 10000
//	go run ./cost -only put,get -against /tmp/conch-before
//
// Both run as one node each, or as -nodes, and sync what they acknowledge. For each kind of work it
// prints operations a second, and the processor time in microseconds that the servers took for each:
// other programs on the machine change the second figure least. Both are medians of the rounds.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/internal/testing/cluster"
)

func main() {
	clients := flag.Int("clients", 64, "clients, each with a connection of its own")
	nodes := flag.Int("nodes", 1, "nodes of each system")
	rounds := flag.Int("rounds", 3, "how often each system has its turn")
	each := flag.Duration("for", 3*time.Second, "how long each kind of work lasts in a round")
	watchers := flag.Int("watchers", 0, "watches of one key that are open at a time")
	leases := flag.Int("leases", 0, "leases, each with ten keys")
	only := flag.String("only", "", "kinds of work to measure, as in put,get; all, if empty")
	against := flag.String("against", "", "another conch program to compare with, instead of etcd")
	flag.Parse()
	kinds := works(*clients, *each)
	if *watchers > 0 {
		kinds = append(kinds, kind{"watches", watching(*watchers)})
	}
	if *leases > 0 {
		kinds = append(kinds, kind{"leases", leasing(*leases)})
	}
	kinds, err := pick(kinds, *only)
	if err == nil {
		fmt.Printf("%d clients, %d nodes\n", *clients, *nodes)
		err = run(context.Background(), kinds, *nodes, *rounds, *against)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "cost:", err)
		os.Exit(1)
	}
}

// system is what is measured.
type system struct {
	name  string
	start func(ctx context.Context, dir string, nodes int) (*servers, error)
}

// kind is a kind of work.
type kind struct {
	name    string
	measure func(ctx context.Context, s *servers) ([]rate, error)
}

// patience is how long a kind of work may take. Etcd revokes 10,000 leases in a minute or two.
const patience = 10 * time.Minute

// pick returns the kinds whose names are in a list; all, if it is empty.
func pick(kinds []kind, only string) (picked []kind, err error) {
	if only == "" {
		return kinds, nil
	}
	for name := range strings.SplitSeq(only, ",") {
		i := slices.IndexFunc(kinds, func(k kind) bool { return k.name == name })
		if i < 0 {
			return nil, fmt.Errorf("-only %s: there are put, get, transaction and mutex, and with -watchers and -leases also watches and leases", name)
		}
		picked = append(picked, kinds[i])
	}
	return picked, nil
}

func run(ctx context.Context, kinds []kind, nodes, rounds int, against string) error {
	dir, err := os.MkdirTemp("", "etcdcost-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	systems, err := build(ctx, dir, against)
	if err != nil {
		return err
	}
	found := newTable(systems)
	for round := range rounds {
		for _, s := range systems {
			if err := turn(ctx, kinds, s, filepath.Join(dir, fmt.Sprint(s.name, round)), nodes, found); err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
		}
	}
	found.print()
	return nil
}

// build makes the programs to compare.
func build(ctx context.Context, dir, against string) ([]system, error) {
	program, err := cluster.Build(ctx, dir)
	if err != nil {
		return nil, err
	}
	conch := func(program string) func(context.Context, string, int) (*servers, error) {
		return func(ctx context.Context, dir string, nodes int) (*servers, error) {
			return startConch(ctx, program, dir, nodes)
		}
	}
	if against != "" {
		return []system{{"conch", conch(program)}, {"other", conch(against)}}, nil
	}
	etcd := filepath.Join(dir, "etcd")
	if out, err := exec.CommandContext(ctx, "go", "build", "-o", etcd, "go.etcd.io/etcd/server/v3").CombinedOutput(); err != nil {
		return nil, fmt.Errorf("build etcd: %w\n%s", err, out)
	}
	return []system{{"conch", conch(program)}, {"etcd", func(ctx context.Context, dir string, nodes int) (*servers, error) {
		return startEtcd(ctx, etcd, dir, nodes)
	}}}, nil
}

// turn measures all kinds of work with new servers.
func turn(ctx context.Context, kinds []kind, s system, dir string, nodes int, found *table) error {
	running, err := s.start(ctx, dir, nodes)
	if err != nil {
		return err
	}
	defer running.stop()
	for _, k := range kinds {
		timed, end := context.WithTimeout(ctx, patience)
		rates, err := k.measure(timed, running)
		if err == nil {
			err = timed.Err()
		}
		end()
		if err != nil {
			return fmt.Errorf("%s: %w", k.name, err)
		}
		found.add(s.name, rates)
	}
	return nil
}
