package run

import (
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/memcell"
)

// finishedRun is a job "x" whose command has succeeded under its lock.
type finishedRun struct {
	cell     *memcell.Node
	lock     *jobLock
	messages strings.Builder
}

// withFinishedRun calls test in virtual time, before the result of the run is written.
func withFinishedRun(t *testing.T, test func(*testing.T, *finishedRun)) {
	bubble.Test(t, func(t *testing.T) {
		f := &finishedRun{cell: memcell.NewNode(t, time.Now())}
		f.cell.Freeze()
		program := newTestProgram(f.cell, func(line string) { f.messages.WriteString(line + "\n") })
		p := &waiter{program: program, request: &Request{Description: "lock x", Cmd: []string{"true"}, TTL: 10 * time.Second}}
		defer p.close()
		call := &onceRun{lockRun: lockRun{p, &Claim{Names: []string{"x"}}}, ctx: t.Context(), job: &Job{Name: "x"}}
		lock, _, err := call.TryLock()
		if err != nil {
			t.Fatal(err)
		}
		f.lock = lock.(*jobLock)
		f.lock.resultTimeout = 10 * time.Minute
		var r once.Record
		schedule := once.Schedule{Every: time.Hour}
		run, _ := r.Next(schedule, time.Now(), false)
		r.Put(schedule, run)
		value, _ := r.Encode()
		f.cell.Put(once.Key("x"), string(value), 0)
		test(t, f)
	})
}

func (f *finishedRun) writeSuccess() {
	f.lock.Amend(func(r *once.Record) bool {
		r.Last().Exit = new(0)
		return true
	})
}

func (f *finishedRun) isRecorded() bool {
	r, _ := once.Parse(f.cell.Ask(&api.RangeRequest{Key: []byte(once.Key("x"))}).GetRange().GetKvs()[0].GetValue())
	return r.Last().Succeeded()
}

func TestResultIsWrittenAfterOutageBeforeSessionIsClosed(t *testing.T) {
	withFinishedRun(t, func(t *testing.T, f *finishedRun) {
		f.cell.Down(true)
		time.AfterFunc(time.Minute, func() { f.cell.Down(false) })
		wasHeld := false
		f.lock.Amend(func(r *once.Record) bool {
			time.Sleep(time.Second) // A request that closes the session would arrive meanwhile.
			wasHeld = len(f.cell.Lock("x").GetHolders()) == 1
			r.Last().Exit = new(0)
			return true
		})
		if f.lock.held.Err() == nil {
			t.Fatal("the lock is still valid, want an outage that costs the lock")
		}
		if !f.isRecorded() {
			t.Errorf("the run has no result, want a success; conch printed:\n%s", &f.messages)
		}
		if !wasHeld {
			t.Error("the cluster had ended the lock before the result was written, want it to exclude other callers until then")
		}
	})
}

func TestResultIsGivenUpAfterItsTimeout(t *testing.T) {
	withFinishedRun(t, func(t *testing.T, f *finishedRun) {
		f.cell.Down(true)
		began := time.Now()
		f.writeSuccess()
		if took := time.Since(began); took != f.lock.resultTimeout {
			t.Errorf("the write ended after %v, want %v", took, f.lock.resultTimeout)
		}
		for _, want := range []string{"waiting for the cluster", "could not be recorded"} {
			if strings.Count(f.messages.String(), want) != 1 {
				t.Errorf("conch printed %q, want %q once", &f.messages, want)
			}
		}
	})
}
