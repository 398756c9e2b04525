//go:build linux

package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"github.com/conch-lock/conch/bench/callers"
	"github.com/conch-lock/conch/bench/load"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/postgres"
)

const (
	// etcdHolderRole is the first argument of this program when it holds a lock in etcd. The arguments of holdInEtcd follow.
	etcdHolderRole = "etcd-holder"
	etcdLease      = 10 * time.Second
	// readyLine is what a holder prints when it has its lock, as the programs of the package callers do.
	readyLine = "0 ready"
	// deathSettleTime replaces the TTL as the time before the kill, where no keep-alive affects the result.
	deathSettleTime = time.Second
)

// deathRow has the times from the SIGKILL of one kind of holder to the next holder's grant, in milliseconds and by round.
type deathRow struct {
	name   string
	millis []float64
}

// compareDeaths kills the holders of Conch's five clients, of etcd and of PostgreSQL, and prints their table.
func (b *benchmark) compareDeaths(ctx context.Context) error {
	rows, err := b.measureConchDeaths(ctx)
	if err != nil {
		return err
	}
	etcd, err := b.measureEtcdDeaths(ctx)
	if err != nil {
		return fmt.Errorf("etcd: %w", err)
	}
	advisory, err := b.measureAdvisoryLockDeaths(ctx)
	if err != nil {
		return fmt.Errorf("PostgreSQL: %w", err)
	}
	fmt.Println("| Killed holder | Time to the next holder, ms | Speed-up over etcd |")
	fmt.Println("| --- | --- | --- |")
	for _, r := range append(rows, etcd, advisory) {
		fmt.Printf("| %s | %.0f (%.0f–%.0f) | %.0f× |\n",
			r.name, median(r.millis), slices.Min(r.millis), slices.Max(r.millis), median(etcd.millis)/median(r.millis))
	}
	return nil
}

func (b *benchmark) measureConchDeaths(ctx context.Context) (rows []deathRow, err error) {
	nodes, err := b.startCluster(ctx, conchServer, true)
	if err != nil {
		return nil, err
	}
	defer nodes.close()
	client, err := sdk.Dial(ctx, sdk.Config{Endpoints: nodes.endpoints, TLS: nodes.tls, CredentialFile: nodes.clientTokenFile})
	if err != nil {
		return nil, err
	}
	defer client.Close()
	session, err := client.NewSession(ctx)
	if err != nil {
		return nil, err
	}
	waiter := func(ctx context.Context, name string) (func(context.Context) error, error) {
		lock, err := session.Lock(ctx, name)
		return lock.Unlock, err
	}
	const name = "job"
	holders := []holder{{
		label: "`conch lock`", env: nodes.clientEnv(),
		command: []string{b.conchBinary, "lock", name, "--", "sh", "-c", "echo " + readyLine + "; exec sleep 3600"},
	}}
	for _, library := range b.libraries(callers.Languages...) {
		command, err := callers.Command(ctx, library.language, library.source, b.dir)
		if err != nil {
			return nil, err
		}
		holders = append(holders, holder{
			label: library.label + " under `conch supervise`", env: nodes.clientEnv(),
			supervisor: []string{b.conchBinary, "supervise", "--"}, command: command, input: "0 0 lock " + name + "\n",
		})
	}
	for _, h := range holders {
		row, err := b.measureDeaths(ctx, h, waiter, name)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", h.label, err)
		}
		rows = append(rows, row)
	}
	return rows, nil
}

// measureAdvisoryLockDeaths uses psql as the holder and as the waiter, on a Unix socket.
func (b *benchmark) measureAdvisoryLockDeaths(ctx context.Context) (deathRow, error) {
	server, err := postgres.Start()
	if err != nil {
		return deathRow{}, err
	}
	defer server.Stop()
	psql := holder{
		label:   "PostgreSQL, advisory lock",
		command: []string{filepath.Join(server.Bin, "psql"), "--no-psqlrc", "--no-align", "--tuples-only", server.DSN("conch", "postgres")},
		input:   "SELECT '" + readyLine + "' FROM pg_advisory_lock(1);\n",
	}
	waiter := func(ctx context.Context, name string) (func(context.Context) error, error) {
		kill, err := psql.start(ctx, name, 0)
		return func(context.Context) error {
			kill()
			return nil
		}, err
	}
	return b.measureDeaths(ctx, psql, waiter, "")
}

func (b *benchmark) measureDeaths(ctx context.Context, h holder, waiter load.Waiter, name string) (deathRow, error) {
	row := deathRow{name: h.label}
	for range b.rounds {
		samples, err := load.Crash(ctx, h.start, waiter, name, deathSettleTime)
		if err != nil {
			return row, err
		}
		row.millis = append(row.millis, samples[0].Value)
	}
	return row, nil
}

// measureEtcdDeaths runs all rounds at the same time, because they only wait for leases to expire.
func (b *benchmark) measureEtcdDeaths(ctx context.Context) (deathRow, error) {
	row := deathRow{fmt.Sprintf("etcd, lease of %.0f s", etcdLease.Seconds()), make([]float64, b.rounds)}
	self, err := os.Executable()
	if err != nil {
		return row, err
	}
	nodes, err := b.startCluster(ctx, etcdServer, true)
	if err != nil {
		return row, err
	}
	defer nodes.close()
	waiter := func(ctx context.Context, name string) (func(context.Context) error, error) {
		return lockInEtcd(ctx, nodes.endpoints[0], nodes.caFile, name)
	}
	errs := make([]error, b.rounds)
	var rounds sync.WaitGroup
	for round := range b.rounds {
		rounds.Go(func() {
			name := fmt.Sprint("job", round)
			h := holder{command: []string{self, etcdHolderRole, nodes.endpoints[0], nodes.caFile, name}}
			samples, err := load.Crash(ctx, h.start, waiter, name, etcdLease)
			errs[round] = err
			if err == nil {
				row.millis[round] = samples[0].Value
			}
		})
	}
	rounds.Wait()
	return row, errors.Join(errs...)
}

// lockInEtcd acquires a lock with a connection and a lease of its own.
func lockInEtcd(ctx context.Context, endpoint, caFile, name string) (unlock func(context.Context) error, err error) {
	config, err := trust(caFile)
	if err != nil {
		return nil, err
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"https://" + endpoint}, TLS: config, Logger: zap.NewNop(), Context: ctx,
	})
	if err != nil {
		return nil, err
	}
	session, err := concurrency.NewSession(client, concurrency.WithTTL(int(etcdLease.Seconds())))
	if err == nil {
		err = concurrency.NewMutex(session, name).Lock(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, client.Close())
	}
	return func(context.Context) error { return errors.Join(session.Close(), client.Close()) }, nil
}

// holdInEtcd implements etcdHolderRole. It holds the lock until its input ends.
func holdInEtcd(ctx context.Context, endpoint, caFile, name string) error {
	unlock, err := lockInEtcd(ctx, endpoint, caFile, name)
	if err != nil {
		return err
	}
	fmt.Println(readyLine)
	_, err = io.Copy(io.Discard, os.Stdin)
	return errors.Join(err, unlock(ctx))
}

// holder is a program that acquires a lock, prints readyLine, and keeps the lock.
type holder struct {
	label      string
	supervisor []string // precedes the command, and is not killed; may be empty
	command    []string
	env        []string
	input      string
}

// start is a load.Holder whose command already has the lock's name and the TTL.
func (h holder) start(ctx context.Context, _ string, _ time.Duration) (kill func(), err error) {
	command := slices.Concat(h.supervisor, []string{"sh", "-c", `echo $$; exec "$@"`, "sh"}, h.command)
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Env, cmd.Stderr = environmentWith(h.env), os.Stderr
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	_, _ = io.WriteString(input, h.input) // The output shows a failure.
	lines := bufio.NewReader(output)
	first, _ := lines.ReadString('\n')
	second, _ := lines.ReadString('\n')
	pid, err := strconv.Atoi(strings.TrimSpace(first))
	if err != nil || strings.TrimSpace(second) != readyLine {
		return nil, errors.Join(fmt.Errorf("the holder printed %q, and did not get the lock", first+second), cmd.Process.Kill(), cmd.Wait())
	}
	return func() {
		_ = syscall.Kill(pid, syscall.SIGKILL)
		_ = cmd.Wait() // It reports the signal.
	}, nil
}
