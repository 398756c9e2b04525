// Command java compares the Java client with Curator on ZooKeeper and jetcd on etcd. Run it in the directory bench:
//
//	go run ./java
//
// The command starts three nodes of each system, and one JVM whose three clients take turns. Each client is connected to
// its cluster's leader. The command needs a JDK, Maven and the Debian package zookeeper.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/conch-lock/conch/bench/conch"
	"github.com/conch-lock/conch/bench/etcd"
	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/zookeeper"
)

const projectDir = "../clients/java"

func main() {
	rounds := flag.Int("rounds", 5, "number of measured rounds, after as many rounds of warm-up; each figure is their median")
	length := flag.Duration("round", 2*time.Second, "length of a round for one client")
	data := flag.String("data", os.TempDir(), "directory for the data of the servers; it should be on a disk")
	against := flag.String("against", "", "jar of another Conch client to compare with, such as that of a release")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := runComparison(ctx, *data, *against, max(1, *rounds), *length); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func runComparison(ctx context.Context, data, against string, rounds int, length time.Duration) error {
	options := []string{strconv.Itoa(rounds), strconv.FormatInt(length.Milliseconds(), 10)}
	if against != "" {
		jar, err := filepath.Abs(against)
		if err == nil {
			_, err = os.Stat(jar)
		}
		if err != nil {
			return fmt.Errorf("-against: %w", err)
		}
		options = append(options, jar)
	}
	if err := runInProject(ctx, "mvn", "-B", "-q", "-DskipTests", "-Pbench", "-pl", "bench", "-am", "package"); err != nil {
		return fmt.Errorf("build the benchmark: %w", err)
	}
	dir, err := os.MkdirTemp(data, "conch-java-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	arguments := []string{"-cp", "bench/target/classes:bench/target/dependency/*", "io.github.conchlock.conch.bench.Bench"}
	for _, s := range []system.System{&conch.System{}, &zookeeper.System{}, &etcd.System{}} {
		cluster, err := startCluster(ctx, s, dir)
		if err != nil {
			return fmt.Errorf("start %s: %w", s.Name(), err)
		}
		defer cluster.Close()
		endpoints, err := system.LeaderFirst(ctx, cluster)
		if err != nil {
			return err
		}
		arguments = append(arguments, endpoints[0])
		fmt.Println(s.Settings()[0])
	}
	return runInProject(ctx, "java", append(arguments, options...)...)
}

func startCluster(ctx context.Context, s system.System, dir string) (system.Cluster, error) {
	if err := s.Prepare(ctx, dir); err != nil {
		return nil, err
	}
	data := filepath.Join(dir, s.Name()+"-data")
	if err := os.Mkdir(data, 0o755); err != nil {
		return nil, err
	}
	return s.Start(ctx, data)
}

func runInProject(ctx context.Context, program string, arguments ...string) error {
	cmd := exec.CommandContext(ctx, program, arguments...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = projectDir, os.Stdout, os.Stderr
	return cmd.Run()
}
