package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// Fault is a kind of fault.
type Fault uint8

// The kinds of faults.
const (
	faultCrash Fault = iota // at one of the next steps
	faultKill
	faultKillAll
	faultPause
	faultIsolate
	faultOneWay
	faultLink
	faultSplit
	faultFlap
	faultNet
	faultSlowDisk
	faultFullDisk
	faultSync
	faultWrite
	faultDamage
	faultLoseDisk
	faultClockJump
	faultClockRate
	faultWallJump
	faultClientPause
	faultClientClock
	faultClientCut
	faultTransfer
	faultPin
	faultAdd
	faultRemove
	faultReplace
	faultCrashInJoint
	faultDamagedFirst // in runs of damaged files alone

	faultKinds
)

var faultNames = [faultKinds]string{
	"crash", "kill", "kill all", "pause", "isolate", "cut one way", "cut link", "split", "flap", "rough network",
	"slow disk", "full disk", "failing fsync", "failing write", "damage", "lost disk",
	"clock jump", "clock rate", "wall clock jump", "client pause", "client clock jump", "client cut",
	"transfer", "pin to leader", "add member", "remove member", "replace member", "crash in joint",
	"damaged node starts first",
}

// String is the fault's name.
func (f Fault) String() string {
	if int(f) < len(faultNames) {
		return faultNames[f]
	}
	return fmt.Sprint("fault ", uint8(f))
}

// faultWeights has the relative frequency of each kind of fault.
var faultWeights = [faultKinds]int{
	faultCrash: 12, faultKill: 5, faultKillAll: 3, faultPause: 8, faultIsolate: 5, faultOneWay: 4, faultLink: 4,
	faultSplit: 3, faultFlap: 3, faultNet: 5, faultSlowDisk: 4, faultFullDisk: 2, faultSync: 2, faultWrite: 2,
	faultDamage: 3, faultLoseDisk: 1, faultClockJump: 2, faultClockRate: 3, faultWallJump: 1,
	faultClientPause: 5, faultClientClock: 1, faultClientCut: 4, faultTransfer: 5, faultPin: 5,
	faultAdd: 2, faultRemove: 2, faultReplace: 2, faultCrashInJoint: 2,
}

// plannedFault is a kind of fault and its time. Each fault draws its details from its own random source, so that removing other
// faults changes as little as possible.
type plannedFault struct {
	at   time.Duration
	kind Fault
	seed uint64
}

// newPlan returns a random fault plan. The plan of a shorter run is a prefix of the plan of a longer run.
func newPlan(rng *rand.Rand, s runSettings, length time.Duration) []plannedFault {
	total := 0
	for _, n := range s.weights {
		total += n
	}
	var l []plannedFault
	at := randomDuration(rng, 300*time.Millisecond, 3*time.Second)
	for total > 0 {
		for range 1 + rng.IntN(2) {
			draw := rng.IntN(total)
			kind := Fault(0)
			for ; draw >= s.weights[kind]; kind++ {
				draw -= s.weights[kind]
			}
			if at < length {
				l = append(l, plannedFault{at, kind, rng.Uint64()})
			}
		}
		if at >= length {
			break
		}
		at += time.Duration(rng.ExpFloat64()*float64(s.arrival)) + 50*time.Millisecond
	}
	return l
}

// faultPlan derives the settings and faults of a run without running it.
func (c Config) faultPlan() (runSettings, []plannedFault) {
	w := &world{cfg: c.withDefaults()}
	s := newRunSettings(w.newRNG(rngSettings, 0), w.cfg)
	if s.work == Degradation {
		w.cfg.Length = degradedRunLength
	}
	return s, newPlan(w.newRNG(rngPlan, 0), s, w.cfg.Length)
}

// scheduleFaults schedules all planned faults, or only the faults that the config selects.
func (w *world) scheduleFaults() {
	for i, p := range w.plan {
		if w.cfg.Only != nil && !slices.Contains(w.cfg.Only, i) {
			continue
		}
		w.after(p.at, func() {
			if w.healed != 0 {
				return
			}
			rng := rand.New(rand.NewPCG(p.seed, uint64(p.kind)))
			w.logf("fault %d: %v", i, p.kind)
			w.tally.Faults[p.kind]++
			w.injectFault(p.kind, rng)
		})
	}
}
