//go:build linux

package procs

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// This file has the two processes of a contender that are not conch: the program, and its child, the writer.

const (
	// contenderSpecVariable has the contenderSpec of a program or a writer, as JSON.
	contenderSpecVariable = "CHAOS_CONTENDER"
	contenderLock         = "deaths"
	writeInterval         = 20 * time.Millisecond
	// writerStopTime is how long a writer continues after SIGTERM. It exceeds contenderKillAfter, so a loss needs SIGKILL.
	writerStopTime = 1500 * time.Millisecond
)

// contenderSpec describes a contender's program or writer.
type contenderSpec struct {
	Index        int
	IsSupervised bool // The program acquires the lock with the library. Otherwise it runs under conch lock.
	ResourceFile string
	RunPID       int // A writer that no guard has stopped exits after this process.

	// These fields are set only for a writer.
	Token      sdk.Token
	ProgramPID int
}

// variable returns the spec as an entry of an environment.
func (s contenderSpec) variable() string {
	text, _ := json.Marshal(s) // Every spec can be encoded.
	return contenderSpecVariable + "=" + string(text)
}

// runContenderProcess is the main function of a program or a writer, and returns the exit code.
func runContenderProcess(text string) int {
	var s contenderSpec
	err := json.Unmarshal([]byte(text), &s)
	switch {
	case err != nil:
	case s.Token != 0:
		err = s.writeUntilStopped()
	case s.IsSupervised:
		err = s.holdWithLibrary()
	default:
		err = s.holdUnderCommand()
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "contender %d: %v\n", s.Index, err)
		return 1
	}
	return 0
}

func (s contenderSpec) holdWithLibrary() error {
	cfg, err := sdk.ConfigFromEnv()
	if err != nil {
		return err
	}
	cfg.SessionTTL, cfg.ConnectOnFirstUse = contenderTTL, true
	client, err := sdk.Dial(context.Background(), cfg)
	if err != nil {
		return err
	}
	defer client.Close()
	return client.Do(context.Background(), contenderLock, s.runWriter)
}

func (s contenderSpec) holdUnderCommand() error {
	token, err := strconv.ParseUint(os.Getenv("CONCH_TOKEN"), 10, 64)
	if err != nil {
		return err
	}
	return s.runWriter(context.Background(), sdk.Token(token))
}

// runWriter runs a writer until ctx ends. The writer has its own session, and survives the death of the program.
func (s contenderSpec) runWriter(ctx context.Context, token sdk.Token) error {
	s.Token, s.ProgramPID = token, os.Getpid()
	writer := exec.CommandContext(ctx, os.Args[0], os.Args[1:]...)
	writer.Env, writer.Stderr = append(os.Environ(), s.variable()), os.Stderr
	writer.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	writer.Cancel, writer.WaitDelay = func() error { return writer.Process.Signal(syscall.SIGTERM) }, contenderKillAfter
	return writer.Run()
}

// writeUntilStopped appends lines to the resource, until writerStopTime after SIGTERM.
func (s contenderSpec) writeUntilStopped() error {
	terminated, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	resource, err := os.OpenFile(s.ResourceFile, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	defer resource.Close()
	out := json.NewEncoder(resource)
	for runningAt := now(); now()-runningAt < writerStopTime && syscall.Kill(s.RunPID, 0) == nil; time.Sleep(writeInterval) {
		w := resourceWrite{Token: s.Token, At: now(), Contender: s.Index, ProgramPID: s.ProgramPID, IsStopping: terminated.Err() != nil}
		if err := out.Encode(w); err != nil {
			return err
		}
		if !w.IsStopping {
			runningAt = now()
		}
	}
	return nil
}
