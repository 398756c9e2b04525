//go:build linux

// Command httpclients compares the lock throughput of the Python and Node clients with that of etcd's clients aetcd and etcd3.
// Run it in the directory bench:
//
//	go run ./httpclients
//
// The command needs python3 with pip, and node with npm.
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
	"syscall"
	"time"

	"github.com/conch-lock/conch/bench/etcd"
	"github.com/conch-lock/conch/testkit/cluster"
)

const (
	aetcdPackage = "aetcd==1.0.0"
	etcd3Package = "etcd3@1.1.2"
)

var callerCounts = []int{1, 64}

// benchmark has the settings and the programs of one run.
type benchmark struct {
	rounds int
	window time.Duration

	dir                     string // has the etcd clients, the certificates, the data and the logs
	conchBinary, etcdBinary string
	source                  string // the root of the repository
}

func main() {
	var b benchmark
	flag.IntVar(&b.rounds, "rounds", 5, "number of rounds; each figure is their median")
	flag.DurationVar(&b.window, "window", 600*time.Millisecond, "time for which one client is measured in a round")
	data := flag.String("data", os.TempDir(), "directory for the data of the servers; it should be on a disk")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := b.run(ctx, *data); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func (b *benchmark) run(ctx context.Context, data string) (err error) {
	if b.rounds < 1 || b.window <= 0 {
		return fmt.Errorf("-rounds is %d and -window is %v: both must be positive", b.rounds, b.window)
	}
	b.dir, err = os.MkdirTemp(data, "conch-httpclients-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(b.dir)
	if err := b.prepare(ctx); err != nil {
		return err
	}
	fmt.Println("| Client | TLS | Callers | Conch | etcd | Speed-up over etcd | Client CPU, ms per cycle |")
	fmt.Println("| --- | --- | --- | --- | --- | --- | --- |")
	for _, withTLS := range []bool{false, true} {
		if err := b.compare(ctx, withTLS); err != nil {
			return err
		}
	}
	return nil
}

// prepare builds the servers, installs etcd's clients, and creates the certificates.
func (b *benchmark) prepare(ctx context.Context) (err error) {
	b.source, err = filepath.Abs("..")
	if err != nil {
		return err
	}
	b.conchBinary, err = cluster.Build(ctx, b.dir)
	if err != nil {
		return err
	}
	var etcdSystem etcd.System
	if err := etcdSystem.Prepare(ctx, b.dir); err != nil {
		return err
	}
	b.etcdBinary = etcdSystem.Binary()
	for _, command := range [][]string{
		{"python3", "-m", "pip", "install", "--no-compile", "--target", filepath.Join(b.dir, "site-packages"), aetcdPackage},
		{"npm", "install", "--ignore-scripts", "--no-audit", "--prefix", b.dir, etcd3Package},
		{b.conchBinary, "certs", "create", "--dir", b.dir, "--node=n1=127.0.0.1", "--node=n2=127.0.0.1", "--node=n3=127.0.0.1"},
	} {
		if out, err := exec.CommandContext(ctx, command[0], command[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%q: %w: %s", command, err, out)
		}
	}
	return nil
}

// compare starts both clusters, lets the clients take turns, and prints their rows.
func (b *benchmark) compare(ctx context.Context, withTLS bool) error {
	conchNodes, err := b.startCluster(ctx, conchServer, withTLS)
	if err != nil {
		return err
	}
	defer conchNodes.close()
	etcdNodes, err := b.startCluster(ctx, etcdServer, withTLS)
	if err != nil {
		return err
	}
	defer etcdNodes.close()
	python, node := filepath.Join(b.source, "clients", "python"), filepath.Join(b.source, "clients", "node", "conch.cjs")
	aetcd := &driver{style: "aetcd", library: filepath.Join(b.dir, "site-packages"), nodes: etcdNodes}
	etcd3 := &driver{style: "etcd3", library: filepath.Join(b.dir, "node_modules", "etcd3"), nodes: etcdNodes}
	newRow := func(name, style, library string, rival *driver) row {
		return row{name: name, withTLS: withTLS, conch: &driver{style: style, library: library, nodes: conchNodes}, etcd: rival}
	}
	threads, asyncio := newRow("Python, threads", "threads", python, aetcd), newRow("Python, asyncio", "asyncio", python, aetcd)
	js := newRow("Node", "node", node, etcd3)
	drivers := []*driver{threads.conch, aetcd, asyncio.conch, js.conch, etcd3}
	for _, d := range drivers {
		if err := d.start(ctx); err != nil {
			return err
		}
		defer d.stop()
	}
	for _, callers := range callerCounts {
		if err := b.measureInTurns(drivers, callers); err != nil {
			return err
		}
	}
	for _, r := range []row{threads, asyncio, js} {
		for _, callers := range callerCounts {
			fmt.Println(r.format(callers))
		}
	}
	return nil
}

// measureInTurns reverses the order of the drivers after each round, so that a drift of the machine's speed favors none.
func (b *benchmark) measureInTurns(drivers []*driver, callers int) error {
	for _, d := range drivers {
		if _, _, err := d.run(callers, b.window); err != nil {
			return err
		}
	}
	for range b.rounds {
		for _, d := range drivers {
			if err := d.measure(callers, b.window); err != nil {
				return err
			}
		}
		slices.Reverse(drivers)
	}
	return nil
}
