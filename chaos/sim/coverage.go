package sim

// Situation is something that must happen now and then in a long run. What never happens is not tested.
type Situation uint8

// The situations, in the order of what they concern. Each must have happened in a run of
// the nightly size.
var (
	crashed                  = situation("node crashed")
	crashedWriting           = situation("crash at a file operation")
	crashedAfterWrite        = situation("crash between write and fsync")
	leaderCrashedAfterWrite  = situation("leader sent, and crashed before its fsync")
	crashedBeforeSend        = situation("crash between fsync and send")
	crashedBeforeApply       = situation("crash between send and apply")
	leaderCrashedBeforeApply = situation("leader crashed between commit and apply")
	crashedAfterApply        = situation("crash right after apply")
	crashedVoting            = situation("vote persisted, then crash")
	crashedInSnapshot        = situation("crash in the middle of a snapshot")
	crashedInJoint           = situation("joint configuration entered, and crash inside")
	crashedAll               = situation("all nodes cut from power at once")
	crashedStarting          = situation("crash while starting")
	followerAhead            = situation("follower ahead of a leader that crashed")
	tornTail                 = situation("torn tail found")
	damaged                  = situation("files of a node damaged")
	damagedAlone             = situation("damaged node makes a majority without the others")
	damageRefused            = situation("corruption refused by name")
	damageRepaired           = situation("corruption survived by an older snapshot")
	diskLost                 = situation("lost disk refused")
	diskFull                 = situation("disk full")
	leaderDiskFull           = situation("disk of the leader full")
	snapshotPutOff           = situation("snapshot put off for want of room")
	syncFailed               = situation("fsync failed, node stopped")
	writeFailed              = situation("write failed, node stopped")
	diskSlow                 = situation("slow disk")
	nodePaused               = situation("node paused")
	leaderPaused             = situation("leader paused")
	ownPauseNotCounted       = situation("leader did not count its own pause")
	clockJumped              = situation("clock of a node jumped")
	leaderClockJumped        = situation("clock jump seen by the leader")
	clockChanged             = situation("clock of a node changed its rate")
	wallJumped               = situation("wall clock of a node jumped")
	clientClockJumped        = situation("clock of a client jumped")
	isolated                 = situation("node isolated")
	oneWay                   = situation("node cut off one way")
	linkCut                  = situation("link cut")
	split                    = situation("cell split in two")
	flapped                  = situation("link flapped")
	netRough                 = situation("network lost, doubled and delayed")
	clientsPinned            = situation("clients pinned to a leader in trouble")
	clientPaused             = situation("client paused")
	leaderTransferred        = situation("leadership transferred")
	proposalDropped          = situation("proposal dropped")
	uncommittedFull          = situation("proposal dropped since too much was not committed")
	timeOfLostTerm           = situation("entry with time dropped with its leader's term")
	keepAliveUnconfirmed     = situation("keep-alive not acknowledged by a leader that could not commit")
	learnerAdded             = situation("learner added")
	learnerPromoted          = situation("learner promoted")
	learnerPromotedLoaded    = situation("learner promoted while ten operations and more were done")
	quorumsChanged           = situation("quorums of members compared with those before")
	memberRemoved            = situation("member removed")
	leaderRemoved            = situation("leader removed")
	memberReplaced           = situation("damaged member replaced by a new one")
	removedStillRuns         = situation("removed member still runs")
	cameBack                 = situation("node votes again with its next stay")
	earlierStayHeard         = situation("message of an earlier stay arrived while the next one is a member")
	snapshotTaken            = situation("snapshot taken")
	snapshotWithImages       = situation("snapshot taken during writes, with before-images")
	backupRestored           = situation("backup restored")
	snapshotSent             = situation("snapshot sent")
	snapshotInstalled        = situation("snapshot installed")
	snapshotInstalledHeld    = situation("snapshot installed while locks are held and awaited")
	retried                  = situation("request repeated")
	retriedElsewhere         = situation("repetition answered from memory through another node")
	misused                  = situation("sequence of another request refused")
	openedWithClaim          = situation("session opened with its first claim")
	reopeningRejected        = situation("late copy of an opening rejected after its session had ended")
	sessionExpired           = situation("session expired")
	sessionClosed            = situation("session closed by its client")
	expiredWaiting           = situation("session expired while it waited")
	expiredReleasing         = situation("holder expired while its release was under way")
	clientGaveUp             = situation("client gave up its session by its own clock")
	grantAfterWaiting        = situation("grant after waiting")
	sharedTogether           = situation("lock shared by several")
	sharedByHundreds         = situation("lock shared by hundreds")
	permitsTogether          = situation("permits of one capacity held by several")
	severalGranted           = situation("several locks granted at once")
	waitTimedOut             = situation("wait timed out")
	cancelled                = situation("claim cancelled")
	cancelledGranted         = situation("claim cancelled that had been granted")
	lockDelayed              = situation("lock delayed after its holder was lost")
	claimTried               = situation("claim refused at once")
	lockBroken               = situation("lock broken")
	longQueue                = situation("more than 1,000 waiters")
	proclaimed               = situation("leader proclaimed")
	proclaimedLate           = situation("proclamation of a leader that has gone")
	handedOver               = situation("leadership of an election handed over")
	transferRefused          = situation("hand-over to a client that is no candidate")
	leaderUnseated           = situation("leadership ended by an operator")
	leaderMoved              = situation("leadership handed over by an operator")
	keyCompareFailed         = situation("transaction whose compares failed")
	keyOwnedDeleted          = situation("key deleted with its session")
	keyGuarded               = situation("write guarded by a held lock")
	keyGuardRefused          = situation("write refused by its guard")
	readConfirmed            = situation("linearizable read")
	readTimedOut             = situation("linearizable read without a leader")
	readStale                = situation("stale read")
	upgraded                 = situation("node upgraded")
	steppedBack              = situation("node stepped back to an older program")
	directoryRefused         = situation("released program refused by its data directory")
	levelRose                = situation("level risen")
	levelRoseEarly           = situation("level risen while things went wrong")
	crashedAtFloor           = situation("crash while a floor was written")
	floorFailed              = situation("floor that could not be written")
	joinedAbove              = situation("node joined a cell above the released level")
	askerNoted               = situation("history says who ended a tenure")
	notEnabled               = situation("request refused below its level")
	electionDelayed          = situation("election delayed after its leader was lost")
	rightsChanged            = situation("right taken back while its owner worked")
	requestForbidden         = situation("request refused for a missing right")
	judgedAgain              = situation("command judged again after a restriction")
	claimForbidden           = situation("waiting claim ended by a restriction")
	identityBarred           = situation("request of a blocked identity")
	readForbidden            = situation("read refused for a missing right")
	readJudgedAgain          = situation("read judged again after a restriction, and refused")
	watchForbidden           = situation("watch ended by a restriction")
	watchLagged              = situation("watch ended, since its client did not read")
	rangeRead                = situation("range read")
	quotaReached             = situation("request refused for a quota")
	unknownOutcome           = situation("outcome unknown")
	requestRefused           = situation("request refused without a leader")
	oneDown                  = situation("acquires timed while a node was down")
	slowFollower             = situation("acquires timed while a follower was slow")
	slowLeader               = situation("acquires timed while the leader was slow")
	hoardEnded               = situation("acquires timed while a session with many locks ended")
	carelessAsked            = situation("acquires timed beside a careless tenant")
)

// situationNames are the situations in words.
var situationNames []string

func situation(name string) Situation {
	situationNames = append(situationNames, name)
	return Situation(len(situationNames) - 1)
}

// String is the situation in words.
func (s Situation) String() string { return situationNames[s] }

// situations is more than there are.
const situations = 160

// Tally counts situations and faults.
type Tally struct {
	Situations [situations]uint64
	Faults     [faultKinds]uint64
}

// Add adds the counts of another one.
func (t *Tally) Add(o *Tally) {
	for i, n := range o.Situations {
		t.Situations[i] += n
	}
	for i, n := range o.Faults {
		t.Faults[i] += n
	}
}

// Missing lists the situations that never happened, and the faults.
func (t *Tally) Missing() []string {
	var l []string
	for i := range situationNames {
		if t.Situations[i] == 0 {
			l = append(l, Situation(i).String())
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
	for i, name := range situationNames {
		happened[name] = t.Situations[i]
	}
	for i, n := range t.Faults {
		faults[Fault(i).String()] = n
	}
	return happened, faults
}
