package sim

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
)

// releasedLevel is the highest feature level that the released version supports.
var releasedLevel = machine.Level(released.Newest().Level)

// version is the version of Conch that a node's process runs.
type version uint8

const (
	currentVersion  version = iota
	pinnedVersion           // the current version, pinned to the release's level
	releasedVersion         // exits at an entry above its level
)

var versionNames = [...]string{"today's program", "today's program, held at the level of the release", "the released program"}

// String returns the version's description.
func (p version) String() string { return versionNames[p] }

// maxSupportedLevel returns the highest feature level that the node's version supports.
func (n *node) maxSupportedLevel() machine.Level {
	if n.version == releasedVersion {
		return n.w.settings.release
	}
	return machine.Newest
}

// levelLimit returns the highest level to which the node lets the cell rise, or 0 for no limit.
func (n *node) levelLimit() machine.Level {
	if n.version == currentVersion {
		return 0
	}
	return n.w.settings.release
}

// VersionMix says which versions the nodes run until the faults heal. After that, all nodes run the current version.
type VersionMix uint8

// The version mixes.
const (
	AllCurrent     VersionMix = iota + 1 // all nodes always run the current version
	Rollbacks                            // all nodes start with the current version, and some roll back for a while
	RollingUpgrade                       // most nodes start with an older version and are upgraded in turn, with rollbacks
	RandomVersions                       // each process start chooses a random version

	versionMixCount
)

var versionMixNames = [versionMixCount]string{AllCurrent: "today", Rollbacks: "stepped", RollingUpgrade: "rolling", RandomVersions: "mixed"}

// String returns the name that [Parse] accepts.
func (p VersionMix) String() string { return versionMixNames[p] }

func parseVersionMix(s string) (VersionMix, error) {
	for p := AllCurrent; p < versionMixCount; p++ {
		if p.String() == s {
			return p, nil
		}
	}
	return 0, fmt.Errorf("programs %q: known are %v", s, versionMixNames[AllCurrent:])
}

// randomVersionMix chooses the version mix, and the average time for which a node runs an older version.
func randomVersionMix(rng *rand.Rand) (p VersionMix, upgrade time.Duration) {
	p = [...]VersionMix{
		AllCurrent, AllCurrent, Rollbacks, RollingUpgrade, RollingUpgrade, RollingUpgrade, RandomVersions, RandomVersions,
	}[rng.IntN(8)]
	return p, time.Duration(float64(200*time.Millisecond) * math.Pow(50, rng.Float64()))
}

// chooseVersion chooses the version of the node's next process.
func (n *node) chooseVersion() version {
	older := func() version {
		if n.versionRNG.IntN(3) == 0 {
			return pinnedVersion
		}
		return releasedVersion
	}
	first, chance := n.boot == 0, n.versionRNG.IntN(4)
	switch way := n.w.settings.versions; {
	case n.w.healed != 0 || n.incompatible || way == AllCurrent || (way == Rollbacks && first):
		return currentVersion
	case way == RollingUpgrade && first && chance == 0, way == RandomVersions && chance == 0:
		return currentVersion
	case first, way == RandomVersions && chance == 1:
		return older()
	case way != RandomVersions && n.version == currentVersion && chance == 0:
		n.w.cover(steppedBack)
		return older()
	}
	return n.version
}

// pinFounder pins the current version while the cell is new and may have older nodes, as the upgrade guide requires. A new cell
// otherwise begins at the highest level of its first leader.
func (n *node) pinFounder() {
	if n.version == currentVersion && n.w.settings.versions != AllCurrent && n.w.healed == 0 && n.w.witness.machine.IsNew() {
		n.version = pinnedVersion
	}
}

// openDir opens the data directory as the node's version would. If the directory rejects the released version, the current version
// is started instead, as an operator would do.
func (n *node) openDir() (*raftnode.Host, error) {
	for {
		h, err := raftnode.NewHost(raftnode.HostConfig{
			Identity: raftnode.Identity{Cluster: clusterID, Node: n.id, Name: memberOf(n.id).Name},
			Dir:      "data", FS: n.fs, Level: int(n.maxSupportedLevel()), Seed: 1,
			Transport: func(raftnode.Identity, raftnode.Receiver) (raftnode.Transport, error) { return nopTransport{}, nil },
		})
		if !errors.Is(err, raftnode.ErrOldBinary) || n.version != releasedVersion {
			return h, err
		}
		n.w.logf("node %v: %v", n.id, err)
		n.w.cover(directoryRefused)
		n.version = currentVersion
	}
}

// nopTransport is a placeholder transport for a host whose messages go through the simulated network.
type nopTransport struct{ raftnode.Transport }

func (nopTransport) SetPeers(map[raftnode.NodeID][]string) {}
func (nopTransport) Close() error                          { return nil }

// raiseFloor writes the data directory's minimum level in the background, so that the directory rejects older versions.
func (n *node) raiseFloor(l machine.Level) {
	n.runInBackground(func() {
		run := n.run
		n.writingFloor = true
		err := n.host.RaiseFloor(int(l))
		n.writingFloor = false
		if n.run != run {
			n.w.cover(crashedAtFloor)
			return
		}
		n.calls = append(n.calls, func() {
			if err != nil {
				n.w.logf("node %v: %v", n.id, err)
				n.w.cover(floorFailed)
				n.cell.FloorFailed()
				return
			}
			n.cell.FloorStored(l)
		})
	})
}

// currentMembers returns the cell's members as the node currently knows them.
func (n *node) currentMembers() (members []raftnode.NodeID, changing bool) {
	if n.replica == nil {
		return nil, true
	}
	return n.replica.Members()
}

// upgradeLater schedules the upgrade of a node that runs an older version.
func (n *node) upgradeLater() {
	if n.version == currentVersion || n.w.settings.versions == RandomVersions {
		return
	}
	run := n.run
	n.w.after(time.Duration(n.versionRNG.ExpFloat64()*float64(n.w.settings.upgrade)), func() {
		if n.run == run && n.up && !n.retired && n.w.healed == 0 {
			n.upgrade(randomDuration(n.versionRNG, 10*time.Millisecond, 500*time.Millisecond))
		}
	})
}

// upgrade stops the node's process, and starts the current version.
func (n *node) upgrade(pause time.Duration) {
	n.w.logf("node %v is upgraded from %v", n.id, n.version)
	n.w.cover(upgraded)
	n.stop()
	n.notifyPeersOfExit()
	n.version, n.chosen = currentVersion, true
	n.w.after(pause, n.start)
}

// mayJoin reports whether the node can join a cell at a level. If not, the node is first upgraded, or its data directory is made to
// reject older versions.
func (n *node) mayJoin(l machine.Level) bool {
	switch {
	case l <= machine.Writable:
		return true
	case !n.up:
	case n.maxSupportedLevel() < l:
		n.upgrade(0)
	case n.host.Floor() < int(l):
		n.raiseFloor(l)
	default:
		n.w.cover(joinedAbove)
		return true
	}
	return false
}

// errUnsupportedLevel stops the released version at an entry or state that it does not support.
var errUnsupportedLevel = errors.New("the release does not know that level")

// checkLevelSupported returns an error if the node's version does not support the level of an entry or state. The process then
// exits, and the current version is started.
func (n *node) checkLevelSupported(l machine.Level, index uint64) error {
	if l <= n.maxSupportedLevel() {
		return nil
	}
	n.incompatible = true
	n.w.witness.levels.recordIncompatible(n.id, index)
	return fmt.Errorf("%w: %d, at entry %d", errUnsupportedLevel, l, index)
}
