package process_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/bench/process"
	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/testkit/testenv"
)

func TestKilledProcessIsGoneAndRestartsWithNewPID(t *testing.T) {
	p, err := process.Start(process.Spec{
		Name: "one", Path: "/bin/sh", Args: []string{"-c", "echo hello; exec sleep 100"}, Log: filepath.Join(t.TempDir(), "log"),
	})
	if err != nil {
		t.Fatal(err)
	}
	if !p.Running() {
		t.Fatalf("Running = false after Start, want true: %v", p.Complaint("it does not run"))
	}
	// Right after exec, a process has no memory of its own yet.
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	if err := system.Until(ctx, func(context.Context) error {
		u, err := process.Of(p.PID())
		if err == nil && u.Memory <= 0 {
			err = fmt.Errorf("the usage of the process is %+v, want memory above 0", u)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	p.Kill()
	if p.Running() {
		t.Error("Running = true after Kill, want false")
	}
	if err := syscall.Kill(p.PID(), 0); err == nil {
		t.Errorf("process %d still exists after Kill, want it gone", p.PID())
	}
	if _, err := process.Each([]*process.Process{p}); err == nil {
		t.Error("process.Each returned no error for the resource usage of an exited process, want an error")
	}
	again, err := p.Again()
	if err != nil {
		t.Fatal(err)
	}
	defer again.Kill()
	if again.PID() == p.PID() || !again.Running() {
		t.Errorf("after Again the PID is %d and Running = %v, want a PID other than %d and true", again.PID(), again.Running(), p.PID())
	}
}

func TestProcessErrorIncludesExitStatusAndLog(t *testing.T) {
	p, err := process.Start(process.Spec{
		Name: "one", Path: "/bin/sh", Args: []string{"-c", "echo no such disk >&2; exit 3"}, Log: filepath.Join(t.TempDir(), "log"),
	})
	if err != nil {
		t.Fatal(err)
	}
	<-p.Done()
	text := p.Complaint("it does not serve").Error()
	for _, want := range []string{"one", "it does not serve", "exit status 3", "no such disk"} {
		if !strings.Contains(text, want) {
			t.Errorf("Complaint = %q, want it to contain %q", text, want)
		}
	}
}

func TestReportedCPUTimeGrowsDuringBusyLoop(t *testing.T) {
	before, err := process.Of(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	for until := time.Now().Add(testenv.Timeout); time.Now().Before(until); n++ {
		if n%1000 != 0 {
			continue
		}
		now, err := process.Of(os.Getpid())
		if err != nil {
			t.Fatal(err)
		}
		if now.CPU >= before.CPU+50*time.Millisecond {
			return
		}
	}
	t.Errorf("the reported CPU time grew by less than 50ms during a busy loop of %v, want at least 50ms", testenv.Timeout)
}

func TestAllocatedLoopbackAddressesAreDistinct(t *testing.T) {
	all, err := process.Addresses(9)
	if err != nil {
		t.Fatal(err)
	}
	seen := make(map[string]bool)
	for _, a := range all {
		if seen[a] || !strings.HasPrefix(a, "127.0.0.1:") {
			t.Errorf("the address %s (duplicate: %t) is among the allocated %v, want distinct addresses on 127.0.0.1", a, seen[a], all)
		}
		seen[a] = true
	}
}
