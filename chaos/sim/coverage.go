package sim

import (
	"slices"

	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/machine"
)

// The situations, grouped by subject. Each situation must occur in a long run.
var (
	crashed                  = coverage.Register("node crashed")
	crashedWriting           = coverage.Register("crash at a file operation")
	crashedAfterWrite        = coverage.Register("crash between write and fsync")
	leaderCrashedAfterWrite  = coverage.Register("leader sent, and crashed before its fsync")
	crashedBeforeSend        = coverage.Register("crash between fsync and send")
	crashedBeforeApply       = coverage.Register("crash between send and apply")
	leaderCrashedBeforeApply = coverage.Register("leader crashed between commit and apply")
	crashedAfterApply        = coverage.Register("crash right after apply")
	crashedVoting            = coverage.Register("vote persisted, then crash")
	crashedInSnapshot        = coverage.Register("crash in the middle of a snapshot")
	crashedInJoint           = coverage.Register("joint configuration entered, and crash inside")
	crashedAll               = coverage.Register("all nodes cut from power at once")
	crashedStarting          = coverage.Register("crash while starting")
	followerAhead            = coverage.Register("follower ahead of a leader that crashed")
	tornTail                 = coverage.Register("torn tail found")
	damaged                  = coverage.Register("files of a node damaged")
	damagedAlone             = coverage.Register("damaged node makes a majority without the others")
	damageRefused            = coverage.Register("corruption refused by name")
	damageRepaired           = coverage.Register("corruption survived by an older snapshot")
	diskLost                 = coverage.Register("lost disk refused")
	diskFull                 = coverage.Register("disk full")
	leaderDiskFull           = coverage.Register("disk of the leader full")
	snapshotPutOff           = coverage.Register("snapshot put off for want of room")
	syncFailed               = coverage.Register("fsync failed, node stopped")
	writeFailed              = coverage.Register("write failed, node stopped")
	diskSlow                 = coverage.Register("slow disk")
	leaderDiskStalled        = coverage.Register("disk of the leader stalls")
	appliedBeforeSync        = coverage.Register("leader applied an entry before its own fsync")
	failedAfterCommit        = coverage.Register("leader's write failed between commit and its own fsync")
	crashedAfterCommit       = coverage.Register("leader crashed between commit and its own fsync")
	allCrashedAfterCommit    = coverage.Register("all nodes cut from power between commit and the leader's fsync")
	leaderLostApplied        = coverage.Register("leader restarted without an entry that it had applied")
	nodePaused               = coverage.Register("node paused")
	leaderPaused             = coverage.Register("leader paused")
	ownPauseNotCounted       = coverage.Register("leader did not count its own pause")
	clockJumped              = coverage.Register("clock of a node jumped")
	leaderClockJumped        = coverage.Register("clock jump seen by the leader")
	clockChanged             = coverage.Register("clock of a node changed its rate")
	wallJumped               = coverage.Register("wall clock of a node jumped")
	clientClockJumped        = coverage.Register("clock of a client jumped")
	isolated                 = coverage.Register("node isolated")
	oneWay                   = coverage.Register("node cut off one way")
	linkCut                  = coverage.Register("link cut")
	split                    = coverage.Register("cell split in two")
	flapped                  = coverage.Register("link flapped")
	netRough                 = coverage.Register("network lost, doubled and delayed")
	clientsPinned            = coverage.Register("clients pinned to a leader in trouble")
	clientPaused             = coverage.Register("client paused")
	leaderTransferred        = coverage.Register("leadership transferred")
	proposalDropped          = coverage.Register("proposal dropped")
	uncommittedFull          = coverage.Register("proposal dropped since too much was not committed")
	timeOfLostTerm           = coverage.Register("entry with time dropped with its leader's term")
	keepAliveUnconfirmed     = coverage.Register("keep-alive not acknowledged by a leader that could not commit")
	learnerAdded             = coverage.Register("learner added")
	learnerPromoted          = coverage.Register("learner promoted")
	learnerPromotedLoaded    = coverage.Register("learner promoted while ten operations and more were done")
	quorumsChanged           = coverage.Register("quorums of members compared with those before")
	memberRemoved            = coverage.Register("member removed")
	leaderRemoved            = coverage.Register("leader removed")
	memberReplaced           = coverage.Register("damaged member replaced by a new one")
	removedStillRuns         = coverage.Register("removed member still runs")
	cameBack                 = coverage.Register("node votes again with its next stay")
	earlierIncarnationHeard  = coverage.Register("message of an earlier stay arrived while the next one is a member")
	snapshotTaken            = coverage.Register("snapshot taken")
	snapshotWithImages       = coverage.Register("snapshot taken during writes, with before-images")
	backupRestored           = coverage.Register("backup restored")
	snapshotSent             = coverage.Register("snapshot sent")
	snapshotInstalled        = coverage.Register("snapshot installed")
	snapshotInstalledHeld    = coverage.Register("snapshot installed while locks are held and awaited")
	lockParked               = coverage.Register("lock parked")
	retried                  = coverage.Register("request repeated")
	reopeningRejected        = coverage.Register("late copy of an opening rejected after its session had ended")
	sessionExpired           = coverage.Register("session expired")
	sessionClosed            = coverage.Register("session closed by its client")
	expiredWaiting           = coverage.Register("session expired while it waited")
	expiredReleasing         = coverage.Register("holder expired while its release was under way")
	clientGaveUp             = coverage.Register("client gave up its session by its own clock")
	proclaimed               = coverage.Register("leader proclaimed")
	proclaimedLate           = coverage.Register("proclamation of a leader that has gone")
	handedOver               = coverage.Register("leadership of an election handed over")
	transferRefused          = coverage.Register("hand-over to a client that is no candidate")
	keyCompareFailed         = coverage.Register("transaction whose compares failed")
	keyGuarded               = coverage.Register("write guarded by a held lock")
	keyGuardRefused          = coverage.Register("write refused by its guard")
	readConfirmed            = coverage.Register("linearizable read")
	readTimedOut             = coverage.Register("linearizable read without a leader")
	readStale                = coverage.Register("stale read")
	upgraded                 = coverage.Register("node upgraded")
	steppedBack              = coverage.Register("node stepped back to an older program")
	directoryRefused         = coverage.Register("released program refused by its data directory")
	levelRose                = coverage.Register("level risen")
	levelRoseEarly           = coverage.Register("level risen while things went wrong")
	crashedAtFloor           = coverage.Register("crash while a floor was written")
	floorFailed              = coverage.Register("floor that could not be written")
	joinedAbove              = coverage.Register("node joined a cell above the released level")
	requestForbidden         = coverage.Register("request refused for a missing right")
	identityBarred           = coverage.Register("request of a blocked identity")
	readForbidden            = coverage.Register("read refused for a missing right")
	readJudgedAgain          = coverage.Register("read judged again after a restriction, and refused")
	watchForbidden           = coverage.Register("watch ended by a restriction")
	watchLagged              = coverage.Register("watch ended, since its client did not read")
	rangeRead                = coverage.Register("range read")
	unknownOutcome           = coverage.Register("outcome unknown")
	requestRefused           = coverage.Register("request refused without a leader")
	oneDown                  = coverage.Register("acquires timed while a node was down")
	slowFollower             = coverage.Register("acquires timed while a follower was slow")
	slowLeader               = coverage.Register("acquires timed while the leader was slow")
	largeSessionEnded        = coverage.Register("acquires timed while a session with many locks ended")
	noisyTenantMeasured      = coverage.Register("acquires timed beside a careless tenant")
	servedAtDistance         = coverage.Register("request timed between distant nodes")
	largeWriteAtDistance     = coverage.Register("large write between distant nodes")
)

// situations is an upper bound on the number of situations.
const situations = 192

// Tally counts situations and faults.
type Tally struct {
	Situations [situations]uint64
	Faults     [faultKinds]uint64
}

// Add adds the counts of another Tally.
func (t *Tally) Add(o *Tally) {
	for i, n := range o.Situations {
		t.Situations[i] += n
	}
	for i, n := range o.Faults {
		t.Faults[i] += n
	}
}

// needOpenLevel lists the situations that need a feature level above the release's.
var needOpenLevel = []coverage.Situation{directoryRefused, crashedAtFloor, floorFailed, joinedAbove}

// canOccur reports whether the simulation of this version can reach a situation.
func canOccur(s coverage.Situation) bool {
	return machine.Newest > releasedLevel || !slices.Contains(needOpenLevel, s)
}

// Missing lists the situations that never happened, and the faults.
func (t *Tally) Missing() []string {
	var l []string
	for i := range coverage.Names() {
		if t.Situations[i] == 0 && canOccur(coverage.Situation(i)) {
			l = append(l, coverage.Situation(i).String())
		}
	}
	for i, n := range t.Faults {
		if n == 0 {
			l = append(l, "fault: "+Fault(i).String())
		}
	}
	return l
}

// Counts gives all counts by name.
func (t *Tally) Counts() (happened, faults map[string]uint64) {
	happened, faults = map[string]uint64{}, map[string]uint64{}
	for i, name := range coverage.Names() {
		if canOccur(coverage.Situation(i)) {
			happened[name] = t.Situations[i]
		}
	}
	for i, n := range t.Faults {
		faults[Fault(i).String()] = n
	}
	return happened, faults
}
