package sim

import (
	"math/rand/v2"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/raftnode"
)

// runSettings holds the parameters that are derived from the seed. Every run omits some kinds of faults and workloads, because a
// frequent fault hides what happens without it.
type runSettings struct {
	work    Work
	weights [faultKinds]int
	arrival time.Duration // mean time between faults
	tuning  raftnode.Tuning
	limits  machine.Limits
	ailment degradation
	links   Links
	pace    time.Duration // the factor by which clients pause longer than in the busiest runs

	versions VersionMix
	epoch    int64         // the wall time at which the run begins, in Unix milliseconds
	release  machine.Level // the level of the released version
	upgrade  time.Duration // how long a node runs an older version on average before its upgrade
}

// corruptionOneIn means that one in this many runs corrupts files.
const corruptionOneIn = 25

// authOneIn means that one in this many runs changes permissions.
const authOneIn = 25

// cachingOneIn means that one in this many runs has clients that cache locks.
const cachingOneIn = 5

// watchingOneIn means that one in this many runs has clients that watch.
const watchingOneIn = 3

// incarnationsOneIn means that one in this many runs with only the current version uses incarnations.
const incarnationsOneIn = 4

// distantOneIn means that one in this many runs has distant nodes.
const distantOneIn = 8

func newRunSettings(rng *rand.Rand, cfg Config) runSettings {
	s := runSettings{work: randomWork(rng)}
	if own := cfg.Work &^ Incarnations; own != 0 {
		s.work = own
	}
	if s.work == Crowd { // One client creates the crowd, and the others need work too.
		s.work |= Exclusive
	}
	all := rng.IntN(4) == 0
	for k := range faultDamagedFirst {
		if all || rng.IntN(2) == 0 {
			s.weights[k] = faultWeights[k]
		}
	}
	s.arrival = randomDuration(rng, 700*time.Millisecond, 4*time.Second)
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
		Sessions: 1000, Claims: 1000, Waiters: 100, Nonces: 4, AwakeLocks: parkNoLock,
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
		s.work = Degradation
	}
	if s.work&Degradation != 0 {
		s.work, s.weights, s.ailment = Degradation, [faultKinds]int{}, degradation(rng.IntN(int(degradationCount)))
		if s.ailment == largeSessionEnds {
			s.limits.Claims, s.limits.Together, s.limits.Piece = 2*largeSessionLocks, largeSessionTogether, largeSessionPiece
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
	if s.work&(Crowd|Degradation) != 0 {
		s.pace = 1
	}
	// Later additions are drawn last, so that they change none of the draws above.
	s.tuning.MaxUncommitted = int64(pick(1<<10, 4<<10, 64<<20, 64<<20))
	s.versions, s.upgrade = randomVersionMix(rng)
	if cfg.Versions != 0 {
		s.versions = cfg.Versions
	}
	if s.work&Degradation != 0 {
		s.versions = AllCurrent
	}
	if cfg.Work == 0 && s.work != Degradation && rng.IntN(corruptionOneIn) == 0 {
		s.work |= Corruption
	}
	if s.work&Corruption != 0 {
		s.weights = [faultKinds]int{faultDamagedFirst: 4, faultIsolate: 3, faultKill: 1}
		if s.work == Corruption {
			s.work |= Exclusive | Keys
		}
	}
	if cfg.Work == 0 && s.work&(Degradation|Corruption) == 0 && rng.IntN(authOneIn) == 0 {
		s.work |= Auth
	}
	if s.work&Caching != 0 && s.work&^(Caching|Auth) == 0 {
		s.work |= Exclusive | Shared | MultiLock | Keys
	}
	if s.work == Auth {
		s.work |= Exclusive | Campaigns | Keys
	}
	if s.work&Auth != 0 {
		s.limits.Counted = 1
	}
	s.release = releasedLevel
	rng.Uint64() // The regression seeds depend on the position of the later draws.
	if cfg.Work == 0 && s.work != Degradation && rng.IntN(cachingOneIn) == 0 {
		s.work |= Caching
	}
	if s.work == Watching {
		s.work |= Exclusive | Campaigns | Keys
	}
	if s.work&Auth != 0 || (cfg.Work == 0 && s.work&(Degradation|Crowd) == 0 && rng.IntN(watchingOneIn) == 0) {
		s.work |= Watching
	}
	drawn := cfg.Work == 0 && cfg.Versions == 0 && s.versions == AllCurrent && rng.IntN(incarnationsOneIn) == 2
	if (drawn || cfg.Work&Incarnations != 0) && s.work&(Degradation|Corruption) == 0 {
		s.work, s.versions = s.work|Incarnations, AllCurrent // no release has such cells
		s.weights[faultAdd], s.weights[faultRemove], s.weights[faultReplace] = 3, 3, 12
	}
	s.links = Near
	drawn = cfg.Links == 0 && cfg.Work == 0 && s.work&Crowd == 0 && rng.IntN(distantOneIn) == 0
	if (drawn || cfg.Links == Distant) && s.work != Degradation {
		s.links = Distant
		// These are the limits of a server. One KiB of uncommitted entries per round trip would be a permanent overload.
		s.tuning.MaxProposal, s.tuning.MaxUncommitted = 2<<20, 64<<20
	}
	if s.versions == AllCurrent && s.work&Caching == 0 && rng.IntN(2) == 0 { // A new cell caches no locks in its first minute.
		s.epoch = presentEpoch
	}
	return s
}

// presentEpoch is a wall time at which a new cell starts its tokens and session IDs at the watermark. At time 0, they start at 1.
const presentEpoch = 1_790_000_000_000

func randomWork(rng *rand.Rand) Work {
	var k Work
	for _, one := range []Work{Exclusive, Shared, Permits, MultiLock, Campaigns, Keys} {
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

// electionTimeout returns the shortest time for which a follower waits for its leader.
func (s *runSettings) electionTimeout() time.Duration {
	return time.Duration(s.tuning.ElectionTicks) * s.tuning.Tick
}

// sessionTTLs returns the TTLs from which clients choose.
func (s *runSettings) sessionTTLs() [4]time.Duration {
	if s.links == Distant {
		return [...]time.Duration{2 * time.Second, envelopeTTL, envelopeTTL, 20 * time.Second}
	}
	if s.pace > 1 {
		return [...]time.Duration{time.Second, 3 * time.Second, 10 * time.Second, 20 * time.Second}
	}
	return [...]time.Duration{500 * time.Millisecond, time.Second, 2 * time.Second, 5 * time.Second}
}
