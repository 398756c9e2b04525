package conch

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/sdk"
)

// ConnectAndLock implements [system.Networked].
func (s *System) ConnectAndLock(ctx context.Context, endpoint, lock string) (func(), error) {
	client, err := sdk.Dial(ctx, sdk.Config{Endpoints: []string{endpoint}, Name: "bench", ConnectOnFirstUse: true})
	if err != nil {
		return nil, err
	}
	disconnect := func() { _ = client.Close() } // The session expires if Close fails.
	session, err := client.NewSession(ctx, sdk.WithFirstLock(lock))
	if err == nil {
		_, err = session.Lock(ctx, lock)
	}
	if err != nil {
		disconnect()
		return nil, err
	}
	return disconnect, nil
}

// The scripts take the client's path, an endpoint and a lock name. Each script prints the seconds that the first lock, a
// later lock and its release took. The pauses let background requests finish, and let the holder start to watch its lock.
const (
	pythonScript = `
import os, sys, time
path, endpoint, name = sys.argv[1:]
sys.path.insert(0, os.path.dirname(path))
import conch

def timed(call):
    begin = time.perf_counter()
    call()
    return time.perf_counter() - begin

client = conch.Client(endpoint)
first, later = client.lock(name), client.lock(name)
print(timed(first.acquire))
first.release()
time.sleep(0.15)
print(timed(later.acquire))
time.sleep(0.15)
print(timed(later.release))
`
	nodeScript = `
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
const [path, endpoint, name] = process.argv.slice(1);
const { Client } = await import(pathToFileURL(path));

async function timed(call) {
  const begin = performance.now();
  const result = await call();
  console.log((performance.now() - begin) / 1000);
  return result;
}

const client = new Client(endpoint);
const first = await timed(() => client.lock(name));
await first.release();
await sleep(150);
const later = await timed(() => client.lock(name));
await sleep(150);
await timed(() => later.release());
`
)

// Programs returns conch lock, and the Python and Node clients of this source if their interpreters are installed.
func (s *System) Programs() []system.Program {
	programs := []system.Program{system.LockCommand(func(endpoint, lock string) []string {
		return []string{s.binary, "--endpoints", endpoint, "lock", lock, "--"}
	})}
	if s.source == "" {
		return programs
	}
	if python, err := exec.LookPath("python3"); err == nil {
		programs = append(programs,
			scriptProgram("Python client", python, "-B", "-c", pythonScript, filepath.Join(s.source, "clients", "python", "conch.py")))
	}
	if node, err := exec.LookPath("node"); err == nil {
		programs = append(programs, scriptProgram("Node client", node, "--input-type=module", "-e", nodeScript,
			filepath.Join(s.source, "clients", "node", "conch.mjs")))
	}
	return programs
}

// scriptProgram returns the program that runs pythonScript or nodeScript.
func scriptProgram(name, interpreter string, args ...string) system.Program {
	steps := []string{"connect and first lock", "later lock", "release"}
	run := func(ctx context.Context, endpoint, lock string) ([]time.Duration, error) {
		cmd := exec.CommandContext(ctx, interpreter, slices.Concat(args, []string{endpoint, lock})...)
		var stdout, stderr bytes.Buffer
		cmd.Stdout, cmd.Stderr = &stdout, &stderr
		if err := cmd.Run(); err != nil {
			return nil, fmt.Errorf("%s: %w: %s", interpreter, err, stderr.Bytes())
		}
		times := make([]time.Duration, len(steps))
		for i, step := range steps {
			var seconds float64
			if _, err := fmt.Fscan(&stdout, &seconds); err != nil {
				return nil, fmt.Errorf("%s: read the time of %q: %w", interpreter, step, err)
			}
			times[i] = time.Duration(seconds * float64(time.Second))
		}
		return times, nil
	}
	return system.Program{Name: name, Steps: steps, Run: run}
}
