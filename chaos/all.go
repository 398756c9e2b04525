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

// layer is one kind of test that "chaos all" runs.
type layer struct {
	name     string
	lane     int    // Layers in the same lane run in sequence. The two lanes run in parallel.
	weight   int    // The layer's share of its lane's time.
	seedStep uint64 // The difference between the seeds of consecutive runs.
	// command returns the arguments of chaos that run the layer for a duration. The layer may leave files in dir.
	command func(length time.Duration, seed uint64, dir string) []string
	// expectsFullCoverage reports whether the layer has run long enough that every kind of fault and every checked case must have
	// occurred. If the function is nil, full coverage is never expected.
	expectsFullCoverage func(done *runs.Tally) bool
}

// allLayers returns all layers. Lane 0 has the layers that start processes, and lane 1 has the CPU-bound layers. Each seed of the
// simulation injects faults for the given virtual time.
func allLayers(root bool, faults time.Duration) []layer {
	arguments := func(kind string, more ...string) func(time.Duration, uint64, string) []string {
		return func(length time.Duration, seed uint64, _ string) []string {
			return slices.Concat([]string{kind, "-for", length.Round(time.Second).String(), "-seed", fmt.Sprint(seed)}, more)
		}
	}
	seeds := func(n uint64) func(*runs.Tally) bool {
		return func(done *runs.Tally) bool { return done.Counts[runs.Seeds] >= n }
	}
	all := []layer{
		{name: "procs", weight: 15, seedStep: 1, command: func(length time.Duration, seed uint64, dir string) []string {
			args := []string{
				"procs", "-for", max(length/2, length-90*time.Second).Round(time.Second).String(),
				"-seed", fmt.Sprint(seed), "-nodes", fmt.Sprint(3 + 2*(seed%2)), "-dir", dir,
			}
			if length < 10*time.Minute { // Inject faults more often, so that every kind occurs in a short run.
				args = append(args, "-arrival", "1500ms")
			}
			if root {
				args = append(args, "-power")
			}
			return args
		}, expectsFullCoverage: func(done *runs.Tally) bool { return done.Active >= 600 }},
		{name: "failover", weight: 2, seedStep: 1, command: func(length time.Duration, _ uint64, _ string) []string {
			const tests = "^(TestNoUpdateIsLostWhileLeadersAreKilled|TestLockIsGrantedSoonAfterLeaderIsKilled|TestAcknowledgedWritesSurviveKillingAllNodes)$"
			return []string{"failover", "-for", length.Round(time.Second).String(), "-tests", tests}
		}},
		{name: "overload", weight: 1, seedStep: 1, command: func(length time.Duration, _ uint64, _ string) []string {
			return []string{"overload", "-for", min(max(length/3, 5*time.Second), time.Minute).Round(time.Second).String()}
		}},
		{
			name:     "crashes",
			lane:     1,
			weight:   1,
			seedStep: 1,
			command:  func(time.Duration, uint64, string) []string { return []string{"crashes"} },
		},
		{
			name:     "damage",
			lane:     1,
			weight:   1,
			seedStep: 100_000,
			command:  arguments("sim", "-work", "damaged", "-violations", "20", "-graveyard=false"),
		},
		{name: "fuzz", lane: 1, weight: 6, seedStep: 1, command: arguments("fuzz", "-parallel", "1")},
		{
			name:                "sim",
			lane:                1,
			weight:              14,
			seedStep:            10_000_000,
			command:             arguments("sim", "-length", faults.String(), "-violations", "20"),
			expectsFullCoverage: seeds(10_000),
		},
	}
	if root && runtime.GOOS == "linux" {
		all = append(all, layer{
			name: "sites", weight: 4, seedStep: 1, command: func(length time.Duration, seed uint64, dir string) []string {
				return []string{"procs", "-sites", "-for", length.Round(time.Second).String(), "-seed", fmt.Sprint(seed), "-dir", dir}
			},
		}, layer{
			name: "cuts", weight: 2, seedStep: 1, command: func(length time.Duration, seed uint64, dir string) []string {
				return []string{
					"procs", "-cuts", fmt.Sprint(max(1, int(length/(1200*time.Millisecond)))), "-seed", fmt.Sprint(seed), "-dir", dir,
				}
			},
		})
	}
	return all
}

// runAllLayers runs all layers in turn, for minutes or hours, and writes a report. A failed layer does not stop the other layers.
func runAllLayers(args []string) int {
	f := runs.NewFlags("all")
	length := f.Duration("for", 10*time.Minute, "how long to run")
	seed := f.Uint64("seed", 0, "first seed; 0 picks a seed from the clock")
	faults := f.Duration("sim-length", sim.Length, "virtual time with faults for each simulation seed; shorter runs allow more seeds")
	dir := f.String("dir", "", "directory for logs and the report (default reports/SEED)")
	validate := func() error {
		if *length < time.Second || *faults <= 0 {
			return fmt.Errorf("-for %v -sim-length %v: -for must be at least 1s, and -sim-length must be positive", *length, *faults)
		}
		if *seed == 0 {
			*seed = uint64(time.Now().Unix()) * 1000
		}
		if *dir == "" {
			*dir = filepath.Join("reports", fmt.Sprint(*seed))
		}
		return os.MkdirAll(*dir, 0o755)
	}
	return f.Run(args, validate, func(ctx context.Context) (*runs.Tally, error) {
		fmt.Printf("seed %d, for %v, report in %s\n", *seed, *length, *dir)
		r := &layerRunner{dir: *dir, seed: *seed, end: time.Now().Add(*length), tallies: map[string]*runs.Tally{}}
		list := allLayers(os.Geteuid() == 0, *faults)
		var wait sync.WaitGroup
		for lane := range 2 {
			laneLayers := slices.DeleteFunc(slices.Clone(list), func(l layer) bool { return l.lane != lane })
			wait.Go(func() { r.runLane(ctx, laneLayers) })
		}
		wait.Wait()
		sum := r.sumResults(list)
		file, err := os.Create(filepath.Join(*dir, "report.txt"))
		if err != nil {
			return sum, err
		}
		sum.Print(io.MultiWriter(os.Stdout, file))
		for _, name := range slices.Sorted(maps.Keys(r.tallies)) {
			fmt.Fprintf(file, "\n# %s\n\n", name)
			r.tallies[name].Print(file)
		}
		return sum, errors.Join(file.Close(), ctx.Err())
	})
}

// layerRunner runs layers and collects their results.
type layerRunner struct {
	dir  string
	seed uint64
	end  time.Time

	mu      sync.Mutex
	tallies map[string]*runs.Tally // The sum over all runs of a layer, by layer name.
}

const (
	// maxLayerTime limits a single run of the heaviest layer in a lane, because checking a long history takes gigabytes.
	maxLayerTime = 10 * time.Minute
	minRoundTime = time.Minute // minRoundTime is the time that must remain for a lane to start another round.
	// maxQuickFailures is the number of consecutive failures, each within 30 s, after which a layer is dropped.
	maxQuickFailures = 3
)

// runLane runs the layers of a lane in turn until the time is up.
func (r *layerRunner) runLane(ctx context.Context, lane []layer) {
	failures := map[string]int{} // Consecutive quick failures, by layer.
	for n := uint64(0); len(lane) > 0 && (n == 0 || time.Until(r.end) > minRoundTime); n++ {
		for i, l := range lane {
			if ctx.Err() != nil {
				return
			}
			began, share := time.Now(), max(timeShare(lane, i, time.Until(r.end)), 5*time.Second)
			failed := r.runLayer(ctx, l, share, r.seed+n*l.seedStep, filepath.Join(r.dir, fmt.Sprintf("%s-%d", l.name, n)))
			failures[l.name]++
			if !failed || time.Since(began) > min(30*time.Second, share/2) {
				failures[l.name] = 0
			}
		}
		lane = slices.DeleteFunc(slices.Clone(lane), func(l layer) bool { return failures[l.name] >= maxQuickFailures })
	}
}

// timeShare returns how long layer i of a lane may run. The remaining time is divided by weight among that layer and the later layers,
// and is capped in proportion to maxLayerTime.
func timeShare(lane []layer, i int, left time.Duration) time.Duration {
	sum, most := 0, 0
	for j, l := range lane {
		most = max(most, l.weight)
		if j >= i {
			sum += l.weight
		}
	}
	own := time.Duration(lane[i].weight)
	return min(left*own/time.Duration(sum), maxLayerTime*own/time.Duration(most))
}

// failurePattern matches the log output that a layer prints as soon as it finds a failure.
var failurePattern = regexp.MustCompile(`VIOLATION|--- FAIL|DATA RACE|(?m)^panic:`)

// runLayer runs a layer for a duration, writes the output to a file, and adds the layer's tally to the results. A layer that takes
// much longer counts as hung and fails. The timeout allows some minutes for the initial build and the final check.
func (r *layerRunner) runLayer(ctx context.Context, l layer, length time.Duration, seed uint64, into string) (failed bool) {
	args := l.command(length, seed, into)
	command, began := "go run ./chaos "+strings.Join(args, " "), time.Now()
	self, err := os.Executable()
	log, fileErr := os.Create(into + ".log")
	err = errors.Join(err, fileErr)
	if err == nil {
		limited, cancel := context.WithTimeoutCause(ctx, min(2*length, length+30*time.Minute)+10*time.Minute, runs.ErrHung)
		cmd := exec.Command(self, append(args, "-report", into+".json")...)
		cmd.Stdout, cmd.Stderr = log, log
		err = errors.Join(runs.Execute(limited, cmd), log.Close())
		cancel()
	}
	done, _ := runs.Read(into + ".json") // An aborted layer writes no report.
	if done == nil {
		done = runs.New()
	}
	output, _ := os.ReadFile(into + ".log")
	failed = err != nil && (ctx.Err() == nil || failurePattern.Match(output))
	if failed && len(done.Found) == 0 {
		done.Found = []runs.Violation{{Property: l.name, What: fmt.Sprintf("%v: see %s.log", err, into), Replay: command}}
	}
	fmt.Printf("%s, seed %d, %v: %d violations\n", l.name, seed, time.Since(began).Round(time.Second), len(done.Found))
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.tallies[l.name] == nil {
		r.tallies[l.name] = runs.New()
	}
	r.tallies[l.name].Add(done)
	return failed
}

// sumResults adds up the results of all layers. A fault or case that never occurred in a sufficiently long run is a violation.
func (r *layerRunner) sumResults(list []layer) *runs.Tally {
	sum := runs.New()
	for _, l := range list {
		done := r.tallies[l.name]
		sum.Add(done)
		if done == nil || l.expectsFullCoverage == nil || !l.expectsFullCoverage(done) {
			continue
		}
		for _, what := range slices.Concat(done.MissingFaults(), done.MissingCases()) {
			sum.Found = append(sum.Found, runs.Violation{
				Property: l.name, What: "never occurred, although the run was long enough: " + what,
			})
		}
	}
	return sum
}
