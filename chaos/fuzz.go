package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/conch-lock/conch/chaos/runs"
)

// minFuzzTime is the shortest time for which a selected target runs. In less time, the fuzzing engine has barely read the corpus.
const minFuzzTime = 15 * time.Second

// runFuzz runs the fuzz targets of all packages. With -for, it runs as many targets as fit into the time, in an order that the seed
// determines. A failed target does not stop the other targets.
func runFuzz(args []string) int {
	f := runs.NewFlags("fuzz")
	length := f.Duration("for", 0, "total duration; runs as many targets as fit at 15s each")
	each := f.Duration("each", 0, "run every target for this duration, instead of -for")
	seed := f.Uint64("seed", 1, "seed that selects the targets, with -for")
	parallel := f.Int("parallel", 0, "number of parallel workers; 0 uses all CPUs")
	validate := func() error {
		if *length < 0 || *each < 0 || (*length == 0) == (*each == 0) || *parallel < 0 {
			return errors.New("exactly one of -for and -each must be set to a positive duration")
		}
		return nil
	}
	return f.Run(args, validate, func(ctx context.Context) (*runs.Tally, error) {
		all, err := findFuzzTargets(".")
		if err != nil || len(all) == 0 {
			return nil, fmt.Errorf("found %d targets: %w", len(all), err)
		}
		if *each == 0 {
			rand.New(rand.NewPCG(*seed, 1)).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		}
		done, began := runs.New(), time.Now()
		for i, t := range all {
			d := *each
			if left := *length - time.Since(began); d == 0 {
				if i > 0 && left < minFuzzTime {
					break
				}
				d = max(minFuzzTime, left/time.Duration(min(len(all)-i, max(1, int(left/minFuzzTime))))).Round(time.Second)
			}
			if ctx.Err() != nil {
				break
			}
			fmt.Printf("=== %v for %v\n", t, d)
			t.runFor(ctx, d, *parallel, done)
		}
		done.Print(os.Stdout)
		return done, ctx.Err()
	})
}

// fuzzTarget is a fuzz function and the directory of its package.
type fuzzTarget struct{ dir, name string }

func (t fuzzTarget) String() string { return t.dir + " " + t.name }

// fuzzDeclaration matches the declaration of a fuzz function.
var fuzzDeclaration = regexp.MustCompile(`(?m)^func (Fuzz\w+)\(\w+ \*testing\.F\)`)

// findFuzzTargets returns the fuzz targets of this module. It searches the source files, because building the tests to list the
// targets takes minutes.
func findFuzzTargets(root string) (all []fuzzTarget, err error) {
	err = filepath.WalkDir(root, func(path string, d os.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir():
			if _, other := os.Stat(filepath.Join(path, "go.mod")); path != root && (other == nil || d.Name()[0] == '.') {
				return filepath.SkipDir
			}
			return nil
		case !strings.HasSuffix(path, "_test.go"):
			return nil
		}
		source, err := os.ReadFile(path)
		for _, m := range fuzzDeclaration.FindAllSubmatch(source, -1) {
			all = append(all, fuzzTarget{"./" + filepath.ToSlash(filepath.Dir(path)), string(m[1])})
		}
		return err
	})
	return all, err
}

var replayHint = regexp.MustCompile(`(?m)^\s*(go test -run=\S+)`)

// runFor fuzzes the target for a duration. The engine reports a failure if an input is still running when the time is up, so that
// failure is retried once.
func (t fuzzTarget) runFor(ctx context.Context, d time.Duration, parallel int, done *runs.Tally) {
	args := []string{"test", "-run", "^$", "-fuzz", "^" + t.name + "$", "-fuzztime", d.String()}
	if parallel > 0 {
		args = append(args, "-parallel", fmt.Sprint(parallel))
	}
	for attempt := 1; ; attempt++ {
		var output bytes.Buffer
		cmd := exec.Command("go", append(args, t.dir)...)
		cmd.Stdout = io.MultiWriter(os.Stdout, &output)
		cmd.Stderr = cmd.Stdout
		err := runs.Execute(ctx, cmd)
		done.Counts[runs.Executions] += countExecutions(output.Bytes())
		if err == nil || ctx.Err() != nil {
			return
		}
		how := replayHint.FindSubmatch(output.Bytes())
		switch {
		case how != nil:
			done.Found = append(done.Found, runs.Violation{
				Property: "malformed input is refused",
				What:     fmt.Sprintf("%v: %v", t, err),
				Replay:   string(how[1]) + " " + t.dir,
			})
			return
		case attempt > 1 || !bytes.Contains(output.Bytes(), []byte("context deadline exceeded")):
			done.Found = append(done.Found, runs.Violation{
				Property: "malformed input is refused",
				What:     fmt.Sprintf("%v: %v", t, err),
				Replay:   "go test " + t.dir,
			})
			return
		}
	}
}

// countExecutions returns the number of inputs that a target ran, from the last progress line of its output.
func countExecutions(output []byte) uint64 {
	if i := bytes.LastIndex(output, []byte(" execs: ")); i >= 0 {
		return sumMatches(output[i:], `^ execs: (\d+)`)
	}
	return 0
}
