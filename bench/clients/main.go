//go:build linux

// Command clients measures the client libraries. Run it in the directory bench:
//
//	go run ./clients
//
// The table "cycles" compares the lock throughput of the Python and Node clients with aetcd, etcd3 and redis-py. It needs python3 with
// pip, node with npm, and redis-server. The table "idle" has the cost of waiters, watches and semaphores, and needs the Java client too.
// The table "deaths" has the time from a holder's SIGKILL to the next holder, and needs the Java client and PostgreSQL.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/conch-lock/conch/bench/etcd"
	"github.com/conch-lock/conch/testkit/cluster"
)

const (
	aetcdPackage = "aetcd==1.0.0"
	etcd3Package = "etcd3@1.1.2"
	redisPackage = "redis==8.2.1"
)

// benchmark has the settings and the programs of one run.
type benchmark struct {
	rounds  int
	window  time.Duration
	tables  []string
	against string // the root of another release's source, or empty

	dir                     string // has the other systems' clients, the certificates, the data and the logs
	conchBinary, etcdBinary string
	source                  string // the root of the repository
}

func main() {
	var b benchmark
	flag.IntVar(&b.rounds, "rounds", 5, "number of rounds; each figure is their median")
	flag.DurationVar(&b.window, "window", 600*time.Millisecond, "time for which one client is measured in a round")
	data := flag.String("data", os.TempDir(), "directory for the data of the servers; it should be on a disk")
	tables := flag.String("tables", "cycles,idle,deaths", "tables to measure, separated by commas")
	flag.StringVar(&b.against, "against", "", "source of another release, whose Python and Node clients get rows too")
	flag.Parse()
	b.tables = strings.Split(*tables, ",")
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var err error
	if flag.Arg(0) == etcdHolderRole {
		err = holdInEtcd(ctx, flag.Arg(1), flag.Arg(2), flag.Arg(3))
	} else {
		err = b.run(ctx, *data)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func (b *benchmark) run(ctx context.Context, data string) (err error) {
	if b.rounds < 1 || b.window <= 0 {
		return fmt.Errorf("-rounds is %d and -window is %v: both must be positive", b.rounds, b.window)
	}
	tables := map[string]func(context.Context) error{"cycles": b.compareCycles, "idle": b.compareIdleCosts, "deaths": b.compareDeaths}
	for _, name := range b.tables {
		if tables[name] == nil {
			return fmt.Errorf("-tables: %q must be cycles, idle or deaths", name)
		}
	}
	b.dir, err = os.MkdirTemp(data, "conch-clients-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(b.dir)
	if err := b.prepare(ctx); err != nil {
		return err
	}
	for _, name := range b.tables {
		if err := tables[name](ctx); err != nil {
			return err
		}
		fmt.Println()
	}
	return nil
}

// prepare builds Conch, and creates the certificates. It also installs the other systems that the tables need.
func (b *benchmark) prepare(ctx context.Context) (err error) {
	const hosts = "127.0.0.1,localhost"
	b.source, err = filepath.Abs("..")
	if err == nil && b.against != "" {
		b.against, err = filepath.Abs(b.against)
	}
	if err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(b.against, "clients")); b.against != "" && err != nil {
		return fmt.Errorf("-against must be the root of Conch's source: %w", err)
	}
	b.conchBinary, err = cluster.Build(ctx, b.dir)
	if err != nil {
		return err
	}
	commands := [][]string{
		{b.conchBinary, "certs", "create", "--dir", b.dir, "--node=n1=" + hosts, "--node=n2=" + hosts, "--node=n3=" + hosts},
	}
	if slices.Contains(b.tables, "cycles") || slices.Contains(b.tables, "deaths") {
		var etcdSystem etcd.System
		if err := etcdSystem.Prepare(ctx, b.dir); err != nil {
			return err
		}
		b.etcdBinary = etcdSystem.Binary()
	}
	if slices.Contains(b.tables, "cycles") {
		packages := filepath.Join(b.dir, "site-packages")
		commands = append(commands,
			[]string{"python3", "-m", "pip", "install", "--no-compile", "--target", packages, aetcdPackage, redisPackage},
			[]string{"npm", "install", "--ignore-scripts", "--no-audit", "--prefix", b.dir, etcd3Package})
	}
	for _, command := range commands {
		if err := runCommand(ctx, nil, command...); err != nil {
			return err
		}
	}
	return nil
}

// environmentWith returns this process's environment, with other CONCH_ variables.
func environmentWith(variables []string) []string {
	inherited := slices.DeleteFunc(os.Environ(), func(variable string) bool { return strings.HasPrefix(variable, "CONCH_") })
	return append(inherited, variables...)
}

func runCommand(ctx context.Context, env []string, command ...string) error {
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Env = environmentWith(env)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%q: %w: %s", command, err, out)
	}
	return nil
}

// library is a client of Conch.
type library struct {
	label, language string
	source          string // the root of its repository
}

// libraries returns the clients of the given languages. Python's and Node's are followed by those of -against.
func (b *benchmark) libraries(languages ...string) (all []library) {
	for _, language := range languages {
		label := strings.ToUpper(language[:1]) + language[1:]
		all = append(all, library{label, language, b.source})
		if b.against != "" && (language == "python" || language == "node") {
			all = append(all, library{label + " of " + filepath.Base(b.against), language, b.against})
		}
	}
	return all
}
