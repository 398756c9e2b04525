package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conch-lock/conch/chaos/runs"
	"github.com/conch-lock/conch/chaos/sim"
)

// layer is one way of breaking Conch.
type layer struct {
	name  string
	lane  int    // the layers of a lane run one after the other; the two lanes run side by side
	parts int    // of the time of its lane
	apart uint64 // from the seed of one run to that of the next
	// command is the arguments of chaos that run it for some time; dir is where it may
	// leave files.
	command func(length time.Duration, seed uint64, dir string) []string
	// enough says whether so much was done that every kind of fault, and everything that is
	// judged, must have come up; nil: never.
	enough func(done *runs.Tally) bool
}

// layers are all there are. Those of lane 0 start processes, those of lane 1 calculate.
// Each seed of the simulation has faults for some virtual time.
func layers(root bool, faults time.Duration) []layer {
	arguments := func(kind string, more ...string) func(time.Duration, uint64, string) []string {
		return func(length time.Duration, seed uint64, _ string) []string {
			return slices.Concat([]string{kind, "-for", length.Round(time.Second).String(), "-seed", fmt.Sprint(seed)}, more)
		}
	}
	seeds := func(n uint64) func(*runs.Tally) bool {
		return func(done *runs.Tally) bool { return done.Counts[runs.Seeds] >= n }
	}
	all := []layer{
		{name: "procs", parts: 15, apart: 1, command: func(length time.Duration, seed uint64, dir string) []string {
			args := []string{"procs", "-for", max(length/2, length-90*time.Second).Round(time.Second).String(), "-seed", fmt.Sprint(seed), "-nodes", fmt.Sprint(3 + 2*(seed%2)), "-dir", dir}
			if length < 10*time.Minute { // that every kind of fault comes
				args = append(args, "-arrival", "1500ms")
			}
			if root {
				args = append(args, "-power")
			}
			return args
		}, enough: func(done *runs.Tally) bool { return done.Active >= 600 }},
		{name: "failover", parts: 2, apart: 1, command: func(length time.Duration, _ uint64, _ string) []string {
			return []string{"failover", "-for", length.Round(time.Second).String(), "-tests", "^(TestCounter|TestFailOver|TestKillAll)$"}
		}},
		{name: "overload", parts: 1, apart: 1, command: func(length time.Duration, _ uint64, _ string) []string {
			return []string{"overload", "-for", min(max(length/3, 5*time.Second), time.Minute).Round(time.Second).String()}
		}},
		{name: "crashes", lane: 1, parts: 1, apart: 1, command: func(time.Duration, uint64, string) []string { return []string{"crashes"} }},
		{name: "damage", lane: 1, parts: 1, apart: 100_000, command: arguments("sim", "-work", "damaged", "-violations", "20", "-graveyard=false")},
		{name: "fuzz", lane: 1, parts: 6, apart: 1, command: arguments("fuzz", "-parallel", "1")},
		{name: "sim", lane: 1, parts: 14, apart: 10_000_000, command: arguments("sim", "-length", faults.String(), "-violations", "20"), enough: seeds(10_000)},
	}
	if root && runtime.GOOS == "linux" {
		all = append(all, layer{name: "cuts", parts: 2, apart: 1, command: func(length time.Duration, seed uint64, dir string) []string {
			return []string{"procs", "-cuts", fmt.Sprint(max(1, int(length/(1200*time.Millisecond)))), "-seed", fmt.Sprint(seed), "-dir", dir}
		}})
	}
	return all
}

// all runs all layers in turn, for minutes or hours, and leaves a report. A layer that
// fails does not stop the others.
func all(args []string) int {
	f := runs.NewFlags("all")
	length := f.Duration("for", 10*time.Minute, "how long to run")
	seed := f.Uint64("seed", 0, "the first of many seeds; 0: from the clock")
	faults := f.Duration("sim-length", sim.Length, "virtual time with faults for each seed of the simulation: the shorter, the more seeds")
	dir := f.String("dir", "", "a folder for logs and the report; empty: reports/SEED")
	valid := func() error {
		if *length < time.Second || *faults <= 0 {
			return fmt.Errorf("-for %v -sim-length %v: at least 1 s, and above 0", *length, *faults)
		}
		if *seed == 0 {
			*seed = uint64(time.Now().Unix()) * 1000
		}
		if *dir == "" {
			*dir = filepath.Join("reports", fmt.Sprint(*seed))
		}
		return os.MkdirAll(*dir, 0o755)
	}
	return f.Run(args, valid, func(ctx context.Context) (*runs.Tally, error) {
		fmt.Printf("seed %d, for %v, report in %s\n", *seed, *length, *dir)
		r := &report{dir: *dir, seed: *seed, end: time.Now().Add(*length), done: map[string]*runs.Tally{}}
		list := layers(os.Geteuid() == 0, *faults)
		var wait sync.WaitGroup
		for lane := range 2 {
			its := slices.DeleteFunc(slices.Clone(list), func(l layer) bool { return l.lane != lane })
			wait.Go(func() { r.run(ctx, its) })
		}
		wait.Wait()
		sum := r.sum(list)
		file, err := os.Create(filepath.Join(*dir, "report.txt"))
		if err != nil {
			return sum, err
		}
		sum.Print(io.MultiWriter(os.Stdout, file))
		for _, name := range slices.Sorted(maps.Keys(r.done)) {
			fmt.Fprintf(file, "\n# %s\n\n", name)
			r.done[name].Print(file)
		}
		return sum, errors.Join(file.Close(), ctx.Err())
	})
}

// report is what the layers did.
type report struct {
	dir  string
	seed uint64
	end  time.Time

	mu   sync.Mutex
	done map[string]*runs.Tally // by layer, in all its runs
}

const (
	longest  = 10 * time.Minute // that the layer of a lane with the most parts runs at a time: judging a long history takes gigabytes
	restart  = time.Minute      // that must be left for a lane to begin from the start
	hopeless = 3                // failures of a layer in a row, each within half a minute, after which it is given up
)

// run runs the layers of a lane in turn until the end.
func (r *report) run(ctx context.Context, lane []layer) {
	failures := map[string]int{} // by layer, in a row
	for n := uint64(0); len(lane) > 0 && (n == 0 || time.Until(r.end) > restart); n++ {
		for i, l := range lane {
			if ctx.Err() != nil {
				return
			}
			began, share := time.Now(), max(part(lane, i, time.Until(r.end)), 5*time.Second)
			failed := r.layer(ctx, l, share, r.seed+n*l.apart, filepath.Join(r.dir, fmt.Sprintf("%s-%d", l.name, n)))
			if failures[l.name]++; !failed || time.Since(began) > min(30*time.Second, share/2) {
				failures[l.name] = 0
			}
		}
		lane = slices.DeleteFunc(slices.Clone(lane), func(l layer) bool { return failures[l.name] >= hopeless })
	}
}

// part is what the layer at i has of the time that is left for it and all behind it,
// as far as none is to run for longer than it should at a time.
func part(lane []layer, i int, left time.Duration) time.Duration {
	sum, most := 0, 0
	for j, l := range lane {
		most = max(most, l.parts)
		if j >= i {
			sum += l.parts
		}
	}
	own := time.Duration(lane[i].parts)
	return min(left*own/time.Duration(sum), longest*own/time.Duration(most))
}

// alarms are what the logs of layers have at once when something is wrong.
var alarms = regexp.MustCompile(`VIOLATION|--- FAIL|DATA RACE|(?m)^panic:`)

// layer runs a layer for some time, with its output in a file, and adds its tally.
// A layer that takes much longer hangs, which is a failure: what is built first, and
// judged in the end, takes minutes of its own.
func (r *report) layer(ctx context.Context, l layer, length time.Duration, seed uint64, into string) (failed bool) {
	args := l.command(length, seed, into)
	command, began := "go run ./chaos "+strings.Join(args, " "), time.Now()
	self, err := os.Executable()
	log, wrong := os.Create(into + ".log")
	if err = errors.Join(err, wrong); err == nil {
		limited, cancel := context.WithTimeoutCause(ctx, min(2*length, length+30*time.Minute)+10*time.Minute, runs.ErrHangs)
		cmd := exec.Command(self, append(args, "-report", into+".json")...)
		cmd.Stdout, cmd.Stderr = log, log
		err = errors.Join(runs.Execute(limited, cmd), log.Close())
		cancel()
	}
	done, _ := runs.Read(into + ".json") // which it does not write when it was broken off
	if done == nil {
		done = runs.New()
	}
	said, _ := os.ReadFile(into + ".log")
	if failed = err != nil && (ctx.Err() == nil || alarms.Match(said)); failed && len(done.Found) == 0 {
		done.Found = []runs.Violation{{Property: l.name, What: fmt.Sprintf("%v: see %s.log", err, into), Replay: command}}
	}
	fmt.Printf("%s, seed %d, %v: %d violations\n", l.name, seed, time.Since(began).Round(time.Second), len(done.Found))
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.done[l.name] == nil {
		r.done[l.name] = runs.New()
	}
	r.done[l.name].Add(done)
	return failed
}

// sum is what all layers did and found. What never happened in a layer, though there was
// time enough, is a violation.
func (r *report) sum(list []layer) *runs.Tally {
	sum := runs.New()
	for _, l := range list {
		done := r.done[l.name]
		sum.Add(done)
		if done == nil || l.enough == nil || !l.enough(done) {
			continue
		}
		for _, what := range slices.Concat(done.Never(), done.Unjudged()) {
			sum.Found = append(sum.Found, runs.Violation{Property: l.name, What: "this never happened, though there was time enough: " + what})
		}
	}
	return sum
}
