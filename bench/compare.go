package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/bench/load"
	"github.com/conch-lock/conch/bench/relay"
	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

// workloadTimeout is how long a workload may take in addition to its windows.
const workloadTimeout = 5 * time.Minute

// comparison is one run.
type comparison struct {
	options        // of the current stage
	self    string // this program
	dir     string // for data, removed at the end
	set     *table.Set
	header  table.Header
	round   int

	failures int // workloads, and starts of servers, that failed
	stop     context.CancelCauseFunc
}

// compare runs everything and writes the table, also when it was cut short or
// something failed; that it is then an error says so to who reads no table.
// The stages run one after the other, and share the table and the directories.
func compare(ctx context.Context, stages ...options) (err error) {
	o := stages[0]
	if err := os.MkdirAll(o.out, 0o755); err != nil {
		return err
	}
	release, err := exclusively(o.cache, o.out)
	if err != nil {
		return err
	}
	defer release()
	dir, err := os.MkdirTemp(o.data, "conch-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	self, err := os.Executable()
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	c := &comparison{options: o, self: self, dir: dir, stop: stop}
	systems, err := c.prepare(ctx, stages)
	if err != nil {
		return err
	}
	for _, c.options = range stages {
		c.runStage(ctx, systems)
	}
	if ctx.Err() != nil {
		c.set.Note("the run was cut short: %v", context.Cause(ctx))
	}
	err = errors.Join(c.write(), context.Cause(ctx))
	if c.failures > 0 {
		err = errors.Join(err, fmt.Errorf("%d failed: the notes below the table say what", c.failures))
	}
	return err
}

// runStage runs all rounds of the current stage, on those prepared systems that the stage names.
func (c *comparison) runStage(ctx context.Context, prepared map[string]system.System) {
	var systems []system.System
	for _, name := range c.systems {
		if sys, ok := prepared[name]; ok {
			systems = append(systems, sys)
		}
	}
	began, line := time.Now(), len(c.header.Options)
	c.header.Options = append(c.header.Options, fmt.Sprintf("-work %s -systems %s -rounds %d -windows %d -time %v -warmup %v",
		strings.Join(c.work, ","), strings.Join(c.systems, ","), c.rounds, c.windows, c.timing.Length, c.timing.Warmup))
	if c.comparesBuilds() {
		c.inTurn(ctx, systems)
	}
	for c.round = 1; c.round <= c.rounds && len(c.work) > 0 && ctx.Err() == nil; c.round++ {
		c.begin()
		// Even rounds reverse the order, so that no system is always first.
		parts := []func(){func() { c.floor(ctx) }}
		for _, sys := range systems {
			parts = append(parts, func() { c.system(ctx, sys) })
		}
		if c.round%2 == 0 {
			slices.Reverse(parts)
		}
		for _, part := range parts {
			part()
		}
	}
	c.header.Options[line] += fmt.Sprintf("; took %v", time.Since(began).Round(time.Second))
}

// side says what runs beside what.
func (c *comparison) side() string {
	if c.comparesBuilds() {
		return "servers and clients share the machine; steady load goes to the two builds in turn, anything else to one at a time"
	}
	return "servers, one system at a time, and clients share the machine"
}

// begin begins a round.
func (c *comparison) begin() {
	c.header.Options = append(c.header.Options, fmt.Sprintf("load average at the beginning of round %d: %s", c.round, loadAverage()))
	c.set.Round(c.round)
}

// prepare builds or finds the systems of all stages, and heads the table. It returns the installed systems by name.
func (c *comparison) prepare(ctx context.Context, stages []options) (map[string]system.System, error) {
	c.header = table.Header{
		Machine: machine(c.data),
		Options: []string{time.Now().UTC().Format("2006-01-02"), c.side()},
		Recipes: make(map[string]string),
	}
	var names []string
	for _, stage := range stages {
		for _, name := range stage.systems {
			if !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	found := make(map[string]system.System)
	var columns, notes []string
	like := make(map[string]string)
	for _, name := range names {
		sys := c.find(name)
		c.say("prepare %s", name)
		var missing *system.MissingError
		if err := sys.Prepare(ctx, c.cache); errors.As(err, &missing) {
			c.say("%v", err)
			notes = append(notes, err.Error())
			continue
		} else if err != nil {
			return nil, err
		}
		found[name] = sys
		c.header.Settings = append(c.header.Settings, table.SettingsOf{System: name, Lines: sys.Settings()})
		for _, r := range sys.Recipes() {
			columns = append(columns, r.Name)
			c.header.Recipes[r.Name] = r.How
			if r.Like != "" {
				like[r.Name] = r.Like
			}
		}
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("no system is here to be measured: %s", strings.Join(notes, "; "))
	}
	c.set = table.New(kinds, columns)
	for column, with := range like {
		c.set.Like(column, with)
	}
	for _, n := range notes {
		c.set.Note("%s", n)
	}
	return found, nil
}

// system runs every workload at one system.
func (c *comparison) system(ctx context.Context, sys system.System) {
	if networked, ok := sys.(system.Networked); ok && c.does("network") {
		c.network(ctx, networked)
	}
	if others := slices.DeleteFunc(slices.Clone(c.work), func(k string) bool {
		return slices.Contains([]string{"network", "idle", "memory", "scale", "crowd", "floor", "api", "watches", "leases", "reconnect"}, k)
	}); len(others) > 0 {
		c.at(ctx, sys, func(cluster system.Cluster) {
			for i := range sys.Recipes() {
				column{c, sys, cluster, i}.runIn(ctx, c.runInMost)
			}
			for i := range sys.Recipes() {
				column{c, sys, cluster, i}.run(ctx)
			}
		})
	}
	for i, r := range sys.Recipes() {
		if r.API && (c.does("api") || c.does("watches") || c.does("leases")) {
			c.at(ctx, sys, func(cluster system.Cluster) { column{c, sys, cluster, i}.measureAPI(ctx) })
		}
		if r.Runs("memory") && c.does("memory") {
			c.memory(ctx, sys, i)
		}
		if r.Many && c.does("scale") {
			c.at(ctx, sys, func(cluster system.Cluster) { column{c, sys, cluster, i}.scale(ctx) })
		}
		if r.Many && c.does("crowd") {
			c.at(ctx, sys, func(cluster system.Cluster) { column{c, sys, cluster, i}.crowd(ctx) })
		}
		if r.Reconnects && c.does("reconnect") {
			c.at(ctx, sys, func(cluster system.Cluster) { column{c, sys, cluster, i}.reconnect(ctx) })
		}
	}
	if !c.does("idle") {
		return
	}
	for i, r := range sys.Recipes() {
		if !r.Runs("idle") {
			continue
		}
		c.at(ctx, sys, func(cluster system.Cluster) {
			c.workload(ctx, "idle", r.Name, func(ctx context.Context) ([]table.Sample, error) {
				return load.Idle(ctx, c.timing.Length, cluster, sys, i, c.sessions, c.sessionTTL)
			})
		})
	}
}

// memory measures the items that a recipe suits, each on a fresh cluster. The numbers of items follow -held.
func (c *comparison) memory(ctx context.Context, sys system.System, recipe int) {
	r := sys.Recipes()[recipe]
	measure := func(item load.MemoryItem, n int) {
		c.at(ctx, sys, func(cluster system.Cluster) {
			c.workload(ctx, "memory", r.Name, func(ctx context.Context) ([]table.Sample, error) {
				return load.Memory(ctx, cluster, sys, recipe, item, max(2, n))
			})
		})
	}
	if r.Name == system.ConnectionEach || r.Like == system.ConnectionEach {
		measure(load.Client, c.held/200)
		return
	}
	measure(load.HeldLock, c.held/5)
	measure(load.Key, c.held/5)
	measure(load.Session, c.held/50)
}

// network measures a fresh cluster whose links are delayed.
func (c *comparison) network(ctx context.Context, sys system.Networked) {
	links := relay.New()
	defer links.Close()
	start := func(ctx context.Context, dir string) (system.Cluster, error) { return sys.StartOn(ctx, dir, links) }
	c.started(ctx, sys.Name(), start, func(cluster system.Cluster) {
		column{c, sys, cluster, 0}.runIn(ctx, c.runInMost)
		network := load.Network{System: sys, Cluster: cluster, SetDelays: links.SetDelays, Runs: c.trials}
		c.workload(ctx, "network", sys.Recipes()[0].Name, network.Run)
	})
}

// at starts a system in a folder of its own and stops it afterwards.
func (c *comparison) at(ctx context.Context, sys system.System, do func(system.Cluster)) {
	c.started(ctx, sys.Name(), sys.Start, do)
}

// started is at for any servers.
func (c *comparison) started(ctx context.Context, name string, start func(context.Context, string) (system.Cluster, error), do func(system.Cluster)) {
	if ctx.Err() != nil {
		return
	}
	dir, err := os.MkdirTemp(c.dir, strings.ReplaceAll(name, " ", "-")+"-")
	if err != nil {
		c.failed(name, "start", err)
		return
	}
	defer os.RemoveAll(dir) // again with the folder that it is in
	starting, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	cluster, err := start(starting, dir)
	if err != nil {
		c.failed(name, "start", err)
		return
	}
	defer cluster.Close()
	do(cluster)
}

// workload runs one workload, if it is wanted, and keeps what it measured.
func (c *comparison) workload(ctx context.Context, kind, column string, do func(context.Context) ([]table.Sample, error)) {
	if kind != runIn && !c.does(kind) || ctx.Err() != nil {
		return
	}
	most := workloadTimeout
	if kind == "crowd" {
		most *= 3 // it is many workloads in one
	}
	ctx, cancel := context.WithTimeout(ctx, c.timing.Warmup+2*c.timing.Length+most)
	defer cancel()
	samples, err := do(ctx) // with an error: those that were measured before
	if errors.Is(err, system.ErrNotOffered) {
		return
	}
	if err != nil {
		c.failed(column, kind, err)
	}
	c.set.Add(column, samples)
	for _, s := range samples {
		c.say("%s: %s: %s: %s %s", column, s.Row.Work, s.Row.Measure, or(s.Text, table.Number(s.Value)), s.Row.Unit)
	}
}

// failed counts and notes what failed. Of a system of which a lock had several
// holders nothing else is worth measuring, nor of what it is compared with: that
// ends the run.
func (c *comparison) failed(column, what string, err error) {
	c.failures++
	if errors.Is(err, load.ErrHolders) {
		c.stop(fmt.Errorf("%s: %s: %w", column, what, err))
	}
	c.say("%s: %s: failed: %v", column, what, err)
	const most = 300 // the rest, such as the end of a log, was said
	text := strings.Join(strings.Fields(err.Error()), " ")
	if len(text) > most {
		text = text[:most] + "…"
	}
	c.set.Note("%s: %s failed in round %d: %s", column, what, c.round, text)
}

func (c *comparison) does(kind string) bool { return slices.Contains(c.work, kind) }

// say tells of progress.
func (c *comparison) say(format string, args ...any) {
	if c.round > 0 {
		format = fmt.Sprintf("round %d: %s", c.round, format)
	}
	fmt.Fprintf(os.Stderr, format+"\n", args...)
}

// write writes the table.
func (c *comparison) write() error {
	page := c.set.Markdown(c.header)
	data, err := c.set.JSON(c.header)
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(c.out, "results.md"), page, 0o644); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(c.out, "results.json"), append(data, '\n'), 0o644); err != nil {
		return err
	}
	_, err = os.Stdout.Write(page)
	return err
}
