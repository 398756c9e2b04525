package sim

import (
	"math/rand/v2"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/raftnode"
)

// setting is what a seed draws before it begins. Every run lacks some kinds of faults and work, since a frequent one hides
// what happens without it.
type setting struct {
	work    Work
	weights [faultKinds]int
	arrival time.Duration // mean time between faults
	tuning  raftnode.Tuning
	limits  machine.Limits
	ailment ailment
	pace    time.Duration // how many times as long clients rest as in the busiest runs

	programs Programs
	upgrade  time.Duration // how long a node runs an older program, on average, where it is upgraded
	release  machine.Level // of the release that older programs are
}

// damagedRuns is in how many runs there is one of damaged files.
const damagedRuns = 25

// rightsRuns is in how many runs there is one in which rights change.
const rightsRuns = 25

// keepingRuns is in how many runs there is one in which clients keep locks.
const keepingRuns = 5

// watchingRuns is in how many runs there is one in which clients watch.
const watchingRuns = 3

// stayingRuns is in how many runs of today's program alone there is one with stays.
const stayingRuns = 4

func newSetting(rng *rand.Rand, cfg Config) setting {
	s := setting{work: drawWork(rng)}
	if own := cfg.Work &^ Staying; own != 0 {
		s.work = own
	}
	all := rng.IntN(4) == 0
	for k := range faultDamagedFirst {
		if all || rng.IntN(2) == 0 {
			s.weights[k] = usual[k]
		}
	}
	s.arrival = between(rng, 700*time.Millisecond, 4*time.Second)
	pick := func(from ...int) int { return from[rng.IntN(len(from))] }
	s.tuning = raftnode.Tuning{
		Tick:            time.Duration(pick(50, 100, 100)) * time.Millisecond,
		ElectionTicks:   pick(12, 12, 10),
		SnapshotEntries: uint64(pick(15, 50, 150, 400)),
		SnapshotBytes:   1 << 20,
		SnapshotSlices:  1,
		TrailingEntries: uint64(pick(1, 20, 100)),
		SnapshotHold:    time.Duration(pick(1, 10, 60)) * time.Second,
		SegmentBytes:    int64(pick(16, 32, 64)) << 10,
		PromoteLag:      uint64(pick(5, 50, 1000)),
		ChangeTimeout:   4 * time.Second,
	}
	s.limits = machine.Limits{
		Sessions: 1000, Claims: 1000, Waiters: 100, Nonces: 4,
		Store: store.Options{KeepRevisions: uint64(pick(30, 100, 1000))},
	}
	if s.work&Crowd != 0 {
		s.limits.Claims, s.limits.Waiters = 3000, 2000
	}
	if s.limits.Store.KeepRevisions == 30 { // sessions with more records end in pieces
		s.limits.Together, s.limits.Piece = 2, 1
		s.limits.Store.DropEvents = 50 // less than a chunk of the history
		if s.work&Crowd != 0 {
			s.limits.Piece = 5 // 2,000 things may fall due at once, a fiftieth of what a real cell bears
		}
	}
	if cfg.Work == 0 && rng.IntN(300) == 0 {
		s.work = Ailing
	}
	if s.work&Ailing != 0 {
		s.work, s.weights, s.ailment = Ailing, [faultKinds]int{}, ailment(rng.IntN(int(ailments)))
		if s.ailment == hoardEnds {
			s.limits.Claims, s.limits.Together, s.limits.Piece = 2*hoardLocks, hoardWhole, hoardPiece
		}
	}
	s.tuning.SnapshotSync = int64(pick(1, 1<<10, 1<<20))
	s.tuning.SnapshotPause = time.Duration(pick(-1, 1, 30)) * time.Millisecond
	// An idle cell with long TTLs has states that a busy one never has: entries with nothing but time, watches
	// without events, followers that are behind while there is nothing new.
	s.pace = time.Duration(pick(1, 3, 10, 10))
	if cfg.Pace != 0 {
		s.pace = time.Duration(cfg.Pace)
	}
	if s.work&(Crowd|Ailing) != 0 {
		s.pace = 1
	}
	// Later additions are drawn last, so that they change none of the draws above.
	s.tuning.MaxUncommitted = int64(pick(1<<10, 4<<10, 64<<20, 64<<20))
	s.programs, s.upgrade = drawPrograms(rng)
	if cfg.Programs != 0 {
		s.programs = cfg.Programs
	}
	if s.work&Ailing != 0 {
		s.programs = Today
	}
	if cfg.Work == 0 && s.work != Ailing && rng.IntN(damagedRuns) == 0 {
		s.work |= Damaged
	}
	if s.work&Damaged != 0 {
		s.weights = [faultKinds]int{faultDamagedFirst: 4, faultIsolate: 3, faultKill: 1}
		if s.work == Damaged {
			s.work |= Exclusive | Keys
		}
	}
	if cfg.Work == 0 && s.work&(Ailing|Damaged) == 0 && rng.IntN(rightsRuns) == 0 {
		s.work |= Rights
	}
	if s.work&Keeping != 0 && s.work&^(Keeping|Rights) == 0 {
		s.work |= Exclusive | Shared | Many | Keys
	}
	if s.work == Rights {
		s.work |= Exclusive | Campaigns | Keys
	}
	if s.work&Rights != 0 {
		s.limits.Counted = 1
	}
	s.release = machine.Level(released.All[rng.IntN(len(released.All))].Level)
	if cfg.Work == 0 && s.work != Ailing && rng.IntN(keepingRuns) == 0 {
		s.work |= Keeping
	}
	if s.work == Watching {
		s.work |= Exclusive | Campaigns | Keys
	}
	if s.work&Rights != 0 || cfg.Work == 0 && s.work&(Ailing|Crowd) == 0 && rng.IntN(watchingRuns) == 0 {
		s.work |= Watching
	}
	drawn := cfg.Work == 0 && cfg.Programs == 0 && s.programs == Today && rng.IntN(stayingRuns) == 2
	if (drawn || cfg.Work&Staying != 0) && s.work&(Ailing|Damaged) == 0 {
		s.work, s.programs = s.work|Staying, Today // no release has such cells
		s.weights[faultAdd], s.weights[faultRemove], s.weights[faultReplace] = 3, 3, 12
	}
	return s
}

func drawWork(rng *rand.Rand) Work {
	var k Work
	for _, one := range []Work{Exclusive, Shared, Permits, Many, Campaigns, Keys} {
		if rng.IntN(3) > 0 {
			k |= one
		}
	}
	if k&(Exclusive|Shared|Permits|Campaigns) == 0 {
		k |= Exclusive
	}
	if rng.IntN(40) == 0 {
		k |= Crowd
	}
	return k
}

// election is the shortest time for which a follower waits for its leader.
func (s *setting) election() time.Duration {
	return time.Duration(s.tuning.ElectionTicks) * s.tuning.Tick
}

// ttls is what clients draw the TTL of a session from.
func (s *setting) ttls() [4]time.Duration {
	if s.pace > 1 {
		return [...]time.Duration{time.Second, 3 * time.Second, 10 * time.Second, 20 * time.Second}
	}
	return [...]time.Duration{500 * time.Millisecond, time.Second, 2 * time.Second, 5 * time.Second}
}
