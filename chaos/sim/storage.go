package sim

import (
	"errors"
	"math/rand/v2"
	"strings"
	"syscall"
	"time"

	"github.com/conch-lock/conch/raftnode/snapshot"
	"github.com/conch-lock/conch/raftnode/wal"
	"github.com/conch-lock/conch/testkit/memdisk"
)

// crashPoint is a place in a turn at which a node can crash.
type crashPoint uint8

const (
	atFile      crashPoint = iota // before any operation on files
	beforeSync                    // what was written is not synced
	beforeSend                    // it is synced, and no message is sent
	beforeApply                   // the messages are sent, and nothing is applied
	afterApply                    // it is applied, and no client has an answer
	inSnapshot                    // a snapshot is written in part
	atFloor                       // before an operation on files that raises the floor

	crashPointCount
)

var crashPointNames = [crashPointCount]string{
	"at a file operation", "before fsync", "before a send", "before apply", "after apply", "within a snapshot",
	"while its floor is written",
}

// failedFile is the file on which a write or sync has failed. The process must not use that file again.
type failedFile struct {
	file string
	op   memdisk.OpKind
}

// checkMayPromise returns an error if the node may no longer send messages that rely on its log.
func (b failedFile) checkMayPromise() error {
	if b.op == 0 || !strings.HasSuffix(b.file, ".wal") {
		return nil
	}
	return errors.New("a promise was sent after a failed " + b.op.String() + " of " + b.file)
}

// checkNotRetried returns an error if an operation repeats the failed operation.
func (b failedFile) checkNotRetried(op memdisk.Op) error {
	if b.op != 0 && op.Name == b.file && (op.Kind == memdisk.OpSync || (op.Kind == memdisk.OpWrite && b.op == memdisk.OpSync)) {
		return errors.New("a " + op.Kind.String() + " of " + op.Name + " after its " + b.op.String() + " had failed")
	}
	return nil
}

// armCrash makes a node crash when it reaches a point for the count-th time, if that is within the given time.
func (n *node) armCrash(p crashPoint, count int, within time.Duration) {
	if p != atFile && p != beforeSync {
		count = 1 + count/8
	}
	if p == atFloor {
		within = time.Minute // it is written once
	}
	n.point, n.left = p, count
	run := n.run
	n.w.after(within, func() {
		if n.run == run {
			n.disarmCrash()
		}
	})
}

func (n *node) disarmCrash() {
	n.left, n.failKind, n.joint = 0, 0, false
}

// crashIfArmed crashes a node that was armed for this point, and reports whether it did.
func (n *node) crashIfArmed(p crashPoint) bool {
	if n.left == 0 || n.point != p {
		return false
	}
	n.left--
	if n.left > 0 {
		return false
	}
	n.crash(crashPointNames[p])
	return true
}

// isLeader reports whether the node serves as the leader.
func (n *node) isLeader() bool { return n.up && n.cell.Leading() }

// beforeFileOp is called before every file operation: it may take time, fail, or crash the node.
func (n *node) beforeFileOp(op memdisk.Op) error {
	if err := n.broken.checkNotRetried(op); err != nil {
		n.w.fail(FailStop, "node %v: %v", n.id, err)
	}
	if op.Kind == memdisk.OpCreate && op.Name == n.broken.file {
		n.broken = failedFile{} // another file under the name
	}
	if n.writingFloor && n.crashIfArmed(atFloor) {
		return memdisk.ErrCrashed
	}
	if n.crashIfArmed(atFile) {
		n.w.cover(crashedWriting)
		return memdisk.ErrCrashed
	}
	if op.Kind == memdisk.OpSync {
		leads := n.isLeader()
		if n.crashIfArmed(beforeSync) {
			n.w.cover(crashedAfterWrite)
			if leads {
				n.w.cover(leaderCrashedAfterWrite)
			}
			return memdisk.ErrCrashed
		}
		n.lag += randomDuration(n.rng, n.fast, n.slow)
		n.promised = true
	}
	return n.injectError(op)
}

// randomSurvival chooses which unsynced writes survive a crash: none, any subset, all or none per file, or a torn last write.
func randomSurvival(rng *rand.Rand) memdisk.Survival {
	switch rng.IntN(4) {
	case 0:
		return memdisk.DropUnsynced()
	case 1:
		return memdisk.KeepSome(rng)
	case 2:
		return memdisk.Survival{Keep: func(k int) int { return k * rng.IntN(2) }}
	}
	return memdisk.TearLast(rng)
}

// diskFault begins a fault of a disk.
func (w *world) diskFault(kind Fault, rng *rand.Rand, n *node) bool {
	switch kind {
	case faultSlowDisk:
		w.cover(diskSlow)
		if l := w.currentLeader(); l != nil && rng.IntN(2) == 0 {
			w.degradeLeaderDisk(rng, l)
			break
		}
		n.slow = max(n.fast, randomDuration(rng, 5*time.Millisecond, 700*time.Millisecond)) // An earlier fault may have raised fast.
		w.logf("node %v has a disk that takes up to %v", n.id, n.slow)
		w.after(randomDuration(rng, 100*time.Millisecond, 5*time.Second), n.resetLatency)
	case faultFullDisk:
		w.cover(diskFull)
		if n.cell.Leading() {
			w.cover(leaderDiskFull)
		}
		w.logf("the disk of node %v is full", n.id)
		n.full = true
		n.fs.SetFreeSpace(rng.Int64N(64 << 10))
		w.after(randomDuration(rng, time.Second, 15*time.Second), n.makeRoom)
	case faultSync:
		n.failKind, n.failLeft = memdisk.OpSync, 1+rng.IntN(20)
	case faultWrite:
		n.failKind, n.failLeft = memdisk.OpWrite, 1+rng.IntN(20)
	case faultDamage, faultLoseDisk:
		w.corruptNode(kind, rng, n)
	case faultDamagedFirst:
		w.corruptWithBareQuorum(rng, n)
	default:
		return false
	}
	return true
}

// checkStop checks a replica that stopped itself. The replica needs a valid reason, and a full disk is not a valid reason.
func (n *node) checkStop(err error) {
	n.w.logf("node %v stops: %v", n.id, err)
	if errors.Is(err, syscall.ENOSPC) {
		n.w.fail(Damage, "node %v stopped because of a full disk: %v", n.id, err)
	}
	n.requireFaultCause(err)
	n.crash("after an error")
}

// requireFaultCause fails the run unless an injected fault explains the error.
func (n *node) requireFaultCause(err error) {
	switch {
	case errors.Is(err, syscall.ENOSPC) && n.full:
	case errors.Is(err, errUnsupportedLevel): // levelCheck checks that
	case n.broken.op == memdisk.OpSync && errors.Is(err, syscall.EIO):
		n.w.cover(syncFailed)
	case n.broken.op == memdisk.OpWrite && errors.Is(err, syscall.EIO):
		n.w.cover(writeFailed)
	default:
		n.w.fail(Damage, "node %v stopped, though nothing was done to it: %v", n.id, err)
	}
}

// startFailed checks why a process failed to start.
func (n *node) startFailed(err error) {
	n.w.logf("node %v does not start: %v", n.id, err)
	if n.mayHoldCorruption && namesCorruptFile(err) {
		n.w.cover(damageRefused)
		if strings.Contains(err.Error(), "votes and acknowledged entries are lost") {
			n.w.cover(diskLost)
		}
		n.refused = true
		n.fs.Crash(memdisk.KeepUnsynced())
		n.w.operator.replaceNode(n)
		return
	}
	if n.corruptedSinceStart && !errors.Is(err, syscall.EIO) && !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, errUnsupportedLevel) {
		n.w.fail(Damage, "node %v refuses its data without naming the damage: %v", n.id, err)
		return
	}
	n.requireFaultCause(err)
	n.fs.Crash(randomSurvival(n.rng))
	n.w.after(randomDuration(n.rng, 50*time.Millisecond, 2*time.Second), n.start)
}

// namesCorruptFile reports whether an error names the corrupt file.
func namesCorruptFile(err error) bool {
	var log *wal.CorruptError
	var file *snapshot.CorruptError
	return errors.As(err, &log) || errors.As(err, &file) || strings.Contains(err.Error(), "votes and acknowledged entries are lost") ||
		strings.Contains(err.Error(), "no usable snapshot")
}

// logMonitor receives a node's log output.
type logMonitor struct{ n *node }

// Write takes one line.
func (l logMonitor) Write(line []byte) (int, error) {
	w, text := l.n.w, string(line)
	switch {
	case strings.Contains(text, "truncated an incomplete write"):
		w.cover(tornTail)
	case strings.Contains(text, "snapshot is corrupt; trying"):
		w.cover(damageRepaired)
	case strings.Contains(text, "not enough disk space for a snapshot"):
		w.cover(snapshotPutOff)
	case strings.Contains(text, "snapshot installed"):
		w.witness.recordSnapshotInstall(l.n)
	case strings.Contains(text, "rejected an invalid Raft message") && !isLateReply(text):
		w.fail(RefusedPeer, "node %v: %s", l.n.id, text)
	}
	return len(line), nil
}

// isLateReply reports whether a rejected message may be a correct peer's reply to a message from before this node crashed.
func isLateReply(text string) bool { return strings.Contains(text, "the peer acknowledges") }

// recordLeaderCrash records a leader's applied index, and how far the other nodes' logs reached, when the leader crashed.
func (n *node) recordLeaderCrash() {
	n.leadAtFall = n.up && n.cell.Leading()
	n.lastAtFall = 0
	if n.leadAtFall {
		n.appliedAtFall, _ = n.cell.Applied()
		for _, p := range n.w.nodes {
			if p != n && p.up {
				n.lastAtFall = max(n.lastAtFall, p.replica.Status().Last)
			}
		}
	}
}

// compareAfterRestart compares a restarted node's log with the position that recordLeaderCrash recorded.
func (n *node) compareAfterRestart() {
	if n.leadAtFall && n.lastAtFall > n.replica.Status().Last {
		n.w.cover(followerAhead)
	}
	if n.leadAtFall && n.appliedAtFall > n.replica.Status().Last {
		n.w.cover(leaderLostApplied)
	}
	n.leadAtFall = false
}
