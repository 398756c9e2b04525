package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/cmd/conch/cli"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// Each worker acquires the lock "ledger" repeatedly until the file "stop" exists. While holding the lock, the worker
// appends "begin NAME TOKEN" and, after some work, "end NAME TOKEN" to the file "ledger".
const (
	shellWorker = `while [ ! -e stop ]; do
	conch lock ledger -- sh -c 'echo begin $NAME $CONCH_TOKEN >>ledger; sleep 0.02; echo end $NAME $CONCH_TOKEN >>ledger'
done`
	pythonWorker = `exec env/bin/python -c '
import conch, os, time
with open("ledger", "a", buffering=1) as ledger:
    while not os.path.exists("stop"):
        with conch.lock("ledger") as lock:
            print("begin", os.environ["NAME"], lock.token, file=ledger)
            time.sleep(0.02)
            print("end", os.environ["NAME"], lock.token, file=ledger)'`
	nodeWorker = `exec node --input-type=module -e '
import { appendFileSync, existsSync } from "node:fs";
import { setTimeout as work } from "node:timers/promises";
import * as conch from "conch-client";
while (!existsSync("stop")) {
  await conch.lock("ledger", async (lock) => {
    appendFileSync("ledger", "begin " + process.env.NAME + " " + lock.token + "\n");
    await work(20);
    appendFileSync("ledger", "end " + process.env.NAME + " " + lock.token + "\n");
  });
}'`
)

// TestEveryInstallMethodKeepsLockExclusiveAcrossFailover installs Conch in every documented way, in an empty directory
// outside the checkout, and runs the main job with the installation. The installations from a git URL use the last commit.
func TestEveryInstallMethodKeepsLockExclusiveAcrossFailover(t *testing.T) {
	tier.Require(t, tier.Packaging, "builds a release, and installs from a clone of the repository")
	release, repository := buildTestRelease(t), "file://"+bareClone(t)
	const (
		pip = "python3 -m venv env; env/bin/pip install --quiet --disable-pip-version-check "
		npm = "npm init -y >/dev/null; npm install --no-audit --no-fund "
	)
	// documented returns the line of the installation guide that starts with a command, with the URL of the local repository.
	documented := func(command string) string {
		lines := strings.ReplaceAll(exampleByReason(t, "docs/installation.md", "needs the repository"), repositoryURL, repository)
		_, rest, ok := strings.Cut("\n"+lines, "\n"+command)
		if !ok {
			t.Fatalf("docs/installation.md has no line that starts with %q, want one", command)
		}
		arguments, _, _ := strings.Cut(rest, "\n")
		return arguments
	}
	for _, way := range []struct {
		name, needs string
		install     string // installs into the current directory, and prints the version
		version     string
		binDir      string // where install puts conch; empty for a client library
		worker      string
	}{
		{
			"deb", "dpkg", `dpkg-deb -x "$RELEASE"/conch_*.deb root; root/usr/bin/conch version`,
			testVersion, "root/usr/bin", shellWorker,
		},
		{"archive", "tar", `tar xzf "$RELEASE"/` + target{runtime.GOOS, runtime.GOARCH}.archiveName() +
			"; conch/conch version", testVersion, "conch", shellWorker},
		{"wheel", "python3", pip + `--no-index "$RELEASE"/conch_client-*.whl; env/bin/pip list`, testVersion, "", pythonWorker},
		{"sdist", "python3", pip + `"$RELEASE"/conch_client-*.tar.gz; env/bin/pip list`, testVersion, "", pythonWorker},
		{"npm tarball", "npm", npm + `--offline "$RELEASE"/conch-client-*.tgz; npm ls`, testVersion, "", nodeWorker},
		{"pip from git", "python3", pip + documented("pip install ") + "\nenv/bin/pip list", cli.Release, "", pythonWorker},
		{"npm from git", "npm", npm + documented("npm install ") + "\nnpm ls", cli.Release, "", nodeWorker},
		{"go install from git", "go", "git config --global url." + repository + ".insteadOf " + repositoryURL +
			"\nGOPRIVATE=github.com/conch-lock GOBIN=$PWD/bin go install " + documented("go install ") + "\nbin/conch version",
			cli.Release, "bin", shellWorker},
	} {
		t.Run(way.name, func(t *testing.T) {
			if way.needs == "go" {
				tier.Require(t, tier.Packaging, "compiles Conch with an empty module cache")
			} else {
				programs.Require(t, way.needs)
			}
			dir, env := t.TempDir(), []string{"RELEASE=" + release, "npm_config_cache=" + t.TempDir()}
			if way.needs == "go" {
				env = append(isolatedGoEnv(t), "CGO_ENABLED=0") // as in the release, whose compiled packages are in the cache
			}
			if out := runBash(t, dir, way.install, env...); !strings.Contains(out, way.version) {
				t.Errorf("the installation printed the following, want it to contain the version %s:\n%s", way.version, out)
			}
			binDir := filepath.Join(dir, way.binDir)
			if way.binDir == "" {
				binDir = unpackArchive(t)
			}
			runMainJob(t, dir, binDir, way.worker)
		})
	}
}

// runMainJob runs three workers in dir against three nodes, and kills the Raft leader in the middle. Every worker must make
// progress before and after the kill, no two tenures may overlap, and the fencing tokens must increase.
func runMainJob(t *testing.T, dir, binDir, worker string) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	c, err := cluster.New(cluster.Config{Binary: filepath.Join(binDir, "conch"), Dir: t.TempDir()})
	must(t, err)
	defer c.Close()
	must(t, c.Start(ctx))

	names := []string{"a", "b", "c"}
	exited := make(chan error, len(names))
	for _, name := range names {
		cmd := exec.CommandContext(ctx, "bash", "-ec", worker)
		cmd.Dir, cmd.WaitDelay = dir, time.Second
		cmd.Env = append(os.Environ(), "NAME="+name, "PATH="+binDir+":"+os.Getenv("PATH"),
			"CONCH_ENDPOINTS="+strings.Join(c.Endpoints(), ","))
		go func() {
			out, err := cmd.CombinedOutput()
			if err != nil {
				err = fmt.Errorf("worker %s: %w\n%s", name, err, out)
			}
			exited <- err
		}()
	}
	readLedger := func() []byte {
		text, _ := os.ReadFile(filepath.Join(dir, "ledger")) // The first worker creates the file.
		return text
	}
	awaitProgress := func() {
		t.Helper()
		start := len(readLedger())
		for _, name := range names {
			for bytes.Count(readLedger()[start:], []byte("end "+name+" ")) < 5 {
				select {
				case err := <-exited: // also when ctx ends
					t.Fatalf("a worker exited early with the error %v, want it to run until the stop file exists", err)
				case <-time.After(20 * time.Millisecond):
				}
			}
		}
	}
	awaitProgress()
	leader, err := c.Leader(ctx)
	must(t, err)
	must(t, leader.Kill())
	awaitProgress()
	must(t, os.WriteFile(filepath.Join(dir, "stop"), nil, 0o600))
	for range names {
		must(t, <-exited)
	}
	checkLedger(t, strings.Split(strings.TrimSpace(string(readLedger())), "\n"))
}

func checkLedger(t *testing.T, lines []string) {
	t.Helper()
	var previous uint64
	for i := 0; i < len(lines); i += 2 {
		var name string
		var token uint64
		_, err := fmt.Sscanf(lines[i], "begin %s %d", &name, &token)
		if err != nil {
			t.Fatalf("line %d of the ledger is %q, want begin NAME TOKEN: %v", i+1, lines[i], err)
		}
		if token <= previous {
			t.Fatalf("line %d of the ledger has token %d, want more than %d", i+1, token, previous)
		}
		if want := fmt.Sprintf("end %s %d", name, token); i+1 == len(lines) || lines[i+1] != want {
			t.Fatalf("the ledger has the lines %q from line %d, want the second to be %q", lines[i:min(i+2, len(lines))], i+1, want)
		}
		previous = token
	}
}
