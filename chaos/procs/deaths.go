//go:build linux

package procs

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/conch-lock/conch/chaos/recorder"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/faultproxy"
)

const (
	contenderCount = 4
	// maxHolderFault is the longest pause or cut. It exceeds the TTL and the default lock delay.
	maxHolderFault = 3 * contenderTTL
	// maxWriteAge is the age up to which a write shows that its holder still works.
	maxWriteAge = 200 * time.Millisecond
	// maxFinalKills limits the kills with which the end of a run tries to get the quick handovers that are still missing.
	maxFinalKills = 4 * contenderCount
)

// deathFleet is a group of contenders for one lock in the cell of the commands. Only one goroutine at a time may use it.
type deathFleet struct {
	contenders []*contender
	ledger     deathLedger
	rng        *rand.Rand
	history    *recorder.Journal
	resource   *os.File
	unparsed   []byte // The incomplete last line of the resource.
}

// contender is a conch lock or a conch supervise that is restarted whenever it exits.
type contender struct {
	spec    contenderSpec
	proxies []*faultproxy.Proxy // One for each node.
	conch   atomic.Pointer[os.Process]
}

// victims returns the names of the contender's conch and of its program.
func (c *contender) victims() []victim {
	if c.spec.IsSupervised {
		return []victim{superviseCommand, supervisedProgram}
	}
	return []victim{lockCommand, lockedProgram}
}

func (c *contender) setNetwork(mode faultproxy.Mode) {
	for _, p := range c.proxies {
		p.SetMode(mode)
	}
}

// startContenders starts the contenders, which run until ctx ends.
func (r *runner) startContenders(ctx context.Context, wg *sync.WaitGroup) error {
	if out, _ := r.runConch(ctx, nil, "--help"); len(out) > 0 && !bytes.Contains(out, []byte("supervise")) {
		r.logf("the deaths are left out: the binary has no conch supervise")
		return nil
	}
	resource, err := os.Create(filepath.Join(r.cfg.dir, "deaths.jsonl"))
	if err != nil {
		return err
	}
	r.deaths = deathFleet{rng: rand.New(rand.NewPCG(r.cfg.seed, 5)), history: r.history, resource: resource}
	for i := range contenderCount {
		c := &contender{spec: contenderSpec{Index: i, IsSupervised: i%2 == 1, ResourceFile: resource.Name(), RunPID: os.Getpid()}}
		r.deaths.contenders = append(r.deaths.contenders, c)
		for _, endpoint := range r.cluster.Endpoints() {
			proxy, err := faultproxy.Listen(faultproxy.Config{Backend: faultproxy.RoundRobin(endpoint)})
			if err != nil {
				return err
			}
			c.proxies = append(c.proxies, proxy)
		}
		wg.Go(func() {
			for ; ctx.Err() == nil; recorder.Sleep(ctx, commandPause) {
				if err := r.runContender(ctx, c); err != nil && ctx.Err() == nil {
					r.history.Violation("deaths: contender %d cannot start: %v", i, err)
					return
				}
			}
		})
	}
	return nil
}

// runContender runs a contender's conch once. It fails only if conch cannot start.
func (r *runner) runContender(ctx context.Context, c *contender) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	log, err := os.OpenFile(filepath.Join(r.cfg.dir, "deaths.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	args := []string{"lock", contenderLock, "--ttl", contenderTTL.String(), "--kill-after", contenderKillAfter.String()}
	if c.spec.IsSupervised {
		args = []string{"supervise"}
	}
	var endpoints []string
	for _, p := range c.proxies {
		endpoints = append(endpoints, p.Address())
	}
	cmd := exec.CommandContext(ctx, r.cluster.Nodes()[0].Binary, append(args, "--", self, "procs")...)
	cmd.Env = []string{"CONCH_ENDPOINTS=" + strings.Join(endpoints, ","), "CONCH_CELL=" + commandCell, c.spec.variable()}
	cmd.Stderr, cmd.SysProcAttr = log, cluster.ProcessAttributes()
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(syscall.SIGTERM) }, shutdownTimeout
	if err := cmd.Start(); err != nil {
		return err
	}
	c.conch.Store(cmd.Process)
	_ = cmd.Wait() // Every exit follows a fault.
	return nil
}

// readResource adds the new writes to the ledger.
func (f *deathFleet) readResource() {
	text, err := io.ReadAll(f.resource)
	if err != nil {
		f.history.Violation("deaths: cannot read the resource: %v", err)
	}
	f.unparsed = append(f.unparsed, text...)
	end := bytes.LastIndexByte(f.unparsed, '\n') + 1
	for line := range bytes.Lines(f.unparsed[:end]) {
		// SIGKILL can cut a write short where it crosses a page. The next write then continues that line.
		line = line[max(bytes.LastIndexByte(line, '{'), 0):]
		var w resourceWrite
		if err := json.Unmarshal(line, &w); err != nil {
			f.history.Violation("deaths: the resource has the damaged line %q: %v", line, err)
			continue
		}
		f.ledger.writes = append(f.ledger.writes, w)
	}
	f.unparsed = f.unparsed[end:]
}

// holder returns the latest write of the holder. ok is false if no holder works that has not been killed or told to stop.
func (f *deathFleet) holder() (w resourceWrite, ok bool) {
	f.readResource()
	if len(f.ledger.writes) == 0 {
		return w, false
	}
	w = f.ledger.writes[len(f.ledger.writes)-1]
	wasKilled := slices.ContainsFunc(f.ledger.kills, func(kill holderFault) bool { return kill.token == w.Token })
	return w, now()-w.At < maxWriteAge && !w.IsStopping && !wasKilled
}

// process returns a process of the holder that has made the write w.
func (f *deathFleet) process(w resourceWrite, v victim) *os.Process {
	if v == lockCommand || v == superviseCommand {
		return f.contenders[w.Contender].conch.Load()
	}
	program, _ := os.FindProcess(w.ProgramPID) // It never fails on Unix.
	return program
}

func (f *deathFleet) kill(w resourceWrite, v victim) {
	if at := now(); f.process(w, v).Kill() == nil {
		f.ledger.kills = append(f.ledger.kills, holderFault{token: w.Token, victim: v, from: at})
		f.history.Count("deaths: kill of " + string(v))
	}
}

func (f *deathFleet) pause(ctx context.Context, w resourceWrite, v victim, length time.Duration) {
	process, from := f.process(w, v), now()
	if process.Signal(syscall.SIGSTOP) != nil {
		return
	}
	recorder.Sleep(ctx, length)
	_ = process.Signal(syscall.SIGCONT) // A guard may have killed the process.
	f.ledger.pauses = append(f.ledger.pauses, holderFault{token: w.Token, victim: v, from: from, to: now()})
	f.history.Count("deaths: pause of " + string(v))
}

// cut blocks or closes the holder's connections. If v is not empty, that process is killed halfway through the cut.
func (f *deathFleet) cut(ctx context.Context, w resourceWrite, v victim, mode faultproxy.Mode, length time.Duration) {
	c := f.contenders[w.Contender]
	c.setNetwork(mode)
	defer c.setNetwork(faultproxy.Forward)
	f.history.Count("deaths: cut of the holder")
	recorder.Sleep(ctx, length/2)
	if latest, ok := f.holder(); ok && latest.Token == w.Token && v != "" {
		f.kill(latest, v)
	}
	recorder.Sleep(ctx, length/2)
}

// disturb kills, pauses and cuts off the holders, until ctx ends. No contender is paused or cut off when disturb returns.
func (f *deathFleet) disturb(ctx context.Context) {
	for len(f.contenders) > 0 && ctx.Err() == nil {
		recorder.Sleep(ctx, time.Duration(f.rng.Int64N(int64(time.Second))))
		w, ok := f.holder()
		if !ok || ctx.Err() != nil {
			continue
		}
		v, length := f.contenders[w.Contender].victims()[f.rng.IntN(2)], time.Duration(f.rng.Int64N(int64(maxHolderFault)))
		mode := []faultproxy.Mode{faultproxy.Block, faultproxy.Disconnect}[f.rng.IntN(2)]
		switch f.rng.IntN(10) {
		case 0, 1:
			f.pause(ctx, w, v, length)
		case 2:
			f.cut(ctx, w, "", mode, length)
		case 3:
			f.cut(ctx, w, v, mode, length/2)
		default:
			f.kill(w, v)
		}
	}
}

// awaitHolder waits until a contender works after all faults have healed, and records a violation after a timeout.
func (r *runner) awaitHolder(ctx context.Context, since instant) (w resourceWrite, ok bool) {
	for ; len(r.deaths.contenders) > 0 && ctx.Err() == nil; recorder.Sleep(ctx, writeInterval) {
		if w, ok := r.deaths.holder(); ok {
			return w, true
		}
		if took := now() - since; progressOverdue(took, hostStallTime(r.outages.listOutages(), since, now())) {
			r.history.Violation("liveness: no contender has held the lock %q for %v without faults",
				contenderLock, took.Round(time.Millisecond))
			break
		}
	}
	return w, false
}

// requireQuickHandovers records a violation unless each of handoverVictims has had a quick handover. The faults of a short run may have
// prevented that, so requireQuickHandovers first kills more holders in the healthy cluster.
func (r *runner) requireQuickHandovers(ctx context.Context) {
	for kills := 0; len(r.history.Violations()) == 0; kills++ {
		w, ok := r.awaitHolder(ctx, now())
		missing := r.deaths.ledger.missingHandovers()
		if !ok || len(missing) == 0 {
			return
		}
		if kills == maxFinalKills {
			r.history.Violation("deaths: no quick handover has followed any kill of %q", missing)
			return
		}
		victims := r.deaths.contenders[w.Contender].victims()
		wanted := slices.DeleteFunc(slices.Clone(victims), func(v victim) bool { return !slices.Contains(missing, v) })
		if len(wanted) > 0 {
			victims = wanted
		}
		r.deaths.kill(w, victims[kills/contenderCount%len(victims)])
	}
}

// verify counts the handovers and overlaps, and returns the violations. The contenders must have exited.
func (f *deathFleet) verify(outages []outage) []string {
	if f.resource == nil {
		return nil
	}
	f.readResource()
	for _, v := range handoverVictims {
		for range f.ledger.countQuickHandovers(v) {
			f.history.Count(fmt.Sprint("deaths: quick handover after a kill of ", v))
		}
	}
	for _, o := range f.ledger.overlaps() {
		if f.ledger.isExplainedByPause(o, outages) {
			f.history.Count("deaths: overlap after a pause beyond the TTL")
		} else if o.isExplainedByStall(outages) {
			f.history.Count("deaths: overlap during a stall of the host")
		}
	}
	return f.ledger.violations(outages)
}

func (f *deathFleet) close() {
	for _, c := range f.contenders {
		for _, p := range c.proxies {
			p.Close()
		}
	}
	f.resource.Close()
}
