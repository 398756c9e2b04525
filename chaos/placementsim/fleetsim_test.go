package placementsim

import (
	"bytes"
	"flag"
	"io"
	"maps"
	"slices"
	"testing"
)

var (
	seeds = flag.Uint64("seeds", 150, "how many seeds to run")
	from  = flag.Uint64("from", 1, "the first seed")
	trace = flag.Bool("trace", false, "write what happens")
)

// situations must all occur within 150 seeds. Otherwise the random actions have lost coverage.
var situations = []string{
	"a cell comes back to a node", "a cell has to commit without the directory", "a cell is moved back before it has moved",
	"a crash while a replica starts", "a crash while a stay is added", "a crash while a stay is condemned",
	"a crash while files are removed",
	"a leader acts on an old row", "a leader hands over to leave", "a message of an earlier stay arrives",
	"a name is refused while its cell may commit", "a name is used again", "a node gets a new copy", "a node is replaced during a move",
	"a node sees an older directory", "a node sees the directory late", "a replica fails", "the directory is recovered in place",
	"the health check delays a disk replacement", "the health check delays a restart", "the operator replaces a disk",
	"the operator restarts a node", "a zone is lost", "a placement is rejected", "the nodes of a cell are chosen by zone",
	"the health check finds a critical zone", "the health check finds a node without a zone",
}

func TestRandomSimulationsViolateNoInvariant(t *testing.T) {
	var out io.Writer
	if *trace {
		out = t.Output()
	}
	tally, found := Tally{}, 0
	for seed := *from; seed < *from+*seeds && found < 5; seed++ {
		if v := Run(seed, tally, out); v != nil {
			found++
			t.Errorf("%v\ngo test ./chaos/placementsim -run TestRandomSimulationsViolateNoInvariant -v -args -from %d -seeds 1 -trace", v, seed)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(tally)) {
		t.Logf("%8d %s", tally[name], name)
	}
	if *seeds < 150 || found != 0 {
		return // A short or failed run need not reach every situation.
	}
	for _, name := range situations {
		if tally[name] == 0 {
			t.Errorf("the situation %q occurred in none of %d seeds, want at least once", name, *seeds)
		}
	}
}

// TestRegressionSeedsViolateNoInvariant runs the seeds that found bugs. A code change alters what a seed does, so each bug also has its own
// test.
func TestRegressionSeedsViolateNoInvariant(t *testing.T) {
	for seed, reason := range map[uint64]string{
		15652: "a removed voter with the longest log blocked every election",
		17256: "the health check allowed the stop of a leaving voter that the joint configuration still needed",
	} {
		if v := Run(seed, Tally{}, nil); v != nil {
			t.Errorf("seed %d violates an invariant: %v\nthe seed was kept for this bug: %s", seed, v, reason)
		}
	}
}

func TestSameSeedGivesSameRun(t *testing.T) {
	for seed := range uint64(3) {
		var first, second bytes.Buffer
		Run(seed, Tally{}, &first)
		Run(seed, Tally{}, &second)
		if first.Len() == 0 || !bytes.Equal(first.Bytes(), second.Bytes()) {
			t.Errorf("two runs of seed %d wrote different or empty traces (%d and %d bytes), want identical, nonempty traces",
				seed, first.Len(), second.Len())
		}
	}
}
