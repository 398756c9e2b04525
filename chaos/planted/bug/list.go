package bug

// These are the planted bugs. The table below describes each bug.
const (
	None Bug = iota // No bug is enabled.

	// The log on disk.

	LogNotSynced
	SyncErrorIgnored
	LogNameNotSynced
	FrameUnchecked
	DurableOffsetIgnored
	TornTailLeft
	LogReleasedTooFar
	PreparationUnwatched
	FullDiskIgnored

	// Snapshots.

	SnapshotNotSynced
	SnapshotNameNotSynced
	SnapshotBlockUnchecked
	SnapshotHashUnchecked
	SnapshotNotMarked
	SnapshotFailureUnreported
	SnapshotTakesLogSpace

	// Consensus.

	PromisedBeforeSync
	VoteNotWritten
	ReadNotConfirmed
	ReadBeforeApplied
	ReadContextReused
	LateReadDiscarded
	ReadByLease
	ReadBeforeOwnTerm
	RemovedMemberHeard
	SlowLeaderStays
	RemovedVoterAhead
	RemovedLeaderAhead
	CampaignAfterVote
	FormerLifeBelieved

	// Commits without the local disk.

	OwnAckBeforeSync
	MarkerBeforeEntries
	MembersBeforeSync
	SampleEndsAtCommit
	HungDiskIgnored
	CommitWaitsForOwnDisk
	ProposalsWaitForOwnDisk
	SlowDiskStaysInline
	ProofWithoutSync

	// Sessions.

	ExpiresEarly
	ExpiresLate
	ExpiresByWallClock
	RepliesNotSaved
	DeadlinesStale
	DeadlinesTorn
	RepliesIgnored
	SessionIDsAgain
	OpenedTwice
	NonceNotRemembered
	DroppedNonceAccepted
	HandleNonceIgnored
	SessionLeavesClaim
	SessionLeavesLock
	SessionLeavesKeys

	// Locks.

	GrantedDuringDelay
	BrokenWithoutDelay
	BreakNotTold
	SharedBesideExclusive
	PermitsOverCapacity
	LastComeFirstServed
	QueueJumped
	FirstLockDecides
	WaitNeverEnds
	HoldNeverEnds
	OpenedTooEarly
	WaiterNotRestored
	HolderRowStays
	ParkedLockLooksFree
	ParkedClaimNotFound
	ParkedWithWaiter
	ParkedCopyOutdated
	ParkedClaimSplit
	TenureForgotten
	TokensAgain
	RestoreRunsAhead
	TokenOfEachLock
	ReleasedByName
	CancelledGrantStays
	ClaimComesBack
	PredecessorForgotten

	// Lost grants.

	EveryLossForced
	LostPermitClosesAll
	ConfirmationNeedsSession
	LateConfirmationFrees
	KeepAliveHidesLoss
	ClosedBeforeStop

	// Disconnected sessions.

	AsideNotStored
	FreeElectionKept
	GrantedBeforeAllMoved
	ReturnNotAnnounced
	MarkNotContradicted

	// Elections.

	TermNotCounted
	AnybodyIsLeader
	ProclamationLost
	HandoverNotTold

	// Keys and history.

	CompareIgnored
	TxnHalfDone
	FailedCompareCounts
	CompactedTooFar
	HistoryHasGaps
	HistoryGrowthIgnored
	EndedBurstCounts

	// The cell on a node.

	AnsweredBeforeCommit
	AliveBeforeCommit
	PauseCounted
	StallCounted
	ForwardedTwice
	RepeatedUnnumbered
	LeaderDatesAlone
	CorrectedClockCounts
	ClocksNotAwaited
	HalfOfClocksIgnored
	ApplyLagIgnored
	OldOutlierCounts
	DriftCountsAsWrong
	HalfWithoutMedian
	UnaryResponseCutOff

	// Feature levels.

	LearnersIgnored
	SilentMemberIgnored
	FloorNotAwaited
	OldLevelForwarded
	LaterFieldsRead

	// Access control and quotas.

	OldRightsCount
	BlockedStillWaits
	WatchNotJudgedAgain
	FirstNameDecides
	QuotaOutwaited
	RangesInLog
	AdoptionDated1970
	AttachIgnoresOwner

	// Cached locks.
	CounterDoesNotJump
	NoticeLost

	// Streams and watches.

	ResumedOneLate
	SkippedAtLag
	PrevDropped
	GapNotTold
	ProgressTooSoon
	FragmentsMixed
	OldStreamAttached
	ReadsDelayRenewal
	StaleNodeTrustsLeader
	MemberChangeHeld

	// The client.

	BelievesTooLong
	CountsFromReceipt
	UnlockedOnce
	LateGrantTaken
	OldNewsBelieved
	ClaimNotResent
	UnsafeFirstClaim
	GrantsAfterNotice
	GrantsInJeopardy
	WaitHidesCycle
	FenceOpen
	AtMostFromArrival
	CloseUnderFunction
	NoBackpressure
	StandbyUnused
	SlowNodesFlooded
	BusyNodeAbandoned
	StaysOnBadNode
	SettingsRepeated

	FilesWithoutRow
	IncarnationIgnored
	OldDirectoryUsed
	BeginsWithWanted
	EndedRowUnread
	LossNotNoticed
	DamageSpoilsRest
	NameUsedTooSoon
	MissingReplicaIgnored
	LeavingVoterIgnored
	CriticalZoneIgnored
	MissingZoneIgnored
	PlacementIgnoresZones

	// Jobs.

	LateRunUnreported
	StartClearsFailure
	PauseClearsLate
	SkipUnreported
	UnstartedCallDropped
	RenamedLineOverlaps
	EarlierDueRepeated
	FailedStartUsesPeriod

	// Sharded elections.

	ShardMovesEarly
	ShardNotRescued
)

var bugs = [...]struct{ name, breaks string }{
	None: {"none", "nothing"},

	LogNotSynced:         {"log-not-synced", "the log treats its last frames as durable without a sync"},
	SyncErrorIgnored:     {"sync-error-ignored", "a failed sync of the log is treated as successful"},
	LogNameNotSynced:     {"log-name-not-synced", "the directory is not synced after a new segment of the log got its name"},
	FrameUnchecked:       {"frame-unchecked", "the checksum of a log frame is not verified"},
	DurableOffsetIgnored: {"durable-offset-ignored", "damage below what the log knows to be durable is cut off like a torn write"},
	TornTailLeft:         {"torn-tail-left", "what a crash left of a torn write is not cleared"},
	LogReleasedTooFar:    {"log-released-too-far", "the log is dropped up to the newest snapshot, so that the older snapshot is useless"},
	PreparationUnwatched: {"preparation-unwatched", "a sync in the background that failed is noticed with the next append and not before"},
	FullDiskIgnored:      {"full-disk-ignored", "entries are taken although the disk has no room for them"},

	SnapshotNotSynced:         {"snapshot-not-synced", "a snapshot gets its name before its content is synced"},
	SnapshotNameNotSynced:     {"snapshot-name-not-synced", "the directory is not synced after a snapshot got its name"},
	SnapshotBlockUnchecked:    {"snapshot-block-unchecked", "the checksum of a snapshot block is not verified"},
	SnapshotHashUnchecked:     {"snapshot-hash-unchecked", "a follower accepts a received snapshot without comparing its hash"},
	SnapshotNotMarked:         {"snapshot-not-marked", "a snapshot is not marked in the log, which is dropped all the same"},
	SnapshotFailureUnreported: {"snapshot-failure-unreported", "raft is not told that a snapshot did not arrive"},
	SnapshotTakesLogSpace:     {"snapshot-takes-log-space", "on a full disk, a snapshot takes the space that its marker needs"},

	PromisedBeforeSync: {"promised-before-sync", "votes and acknowledgements are sent before what they promise is on disk"},
	VoteNotWritten:     {"vote-not-written", "term and vote are not written"},
	ReadNotConfirmed:   {"read-not-confirmed", "a read does not ask whether the leader still leads"},
	ReadBeforeApplied:  {"read-before-applied", "a confirmed read does not wait for the log to be applied so far"},
	ReadContextReused:  {"read-context-reused", "all rounds of reads have one context, so that an old answer confirms new reads"},
	LateReadDiscarded:  {"late-read-discarded", "the retry of a read discards the response to its first round, so a distant node never reads"},
	ReadByLease:        {"read-by-lease", "a leader confirms reads by its clock alone"},
	ReadBeforeOwnTerm:  {"read-before-own-term", "a single voter confirms a learner's read before it has committed in its term"},
	RemovedMemberHeard: {"removed-member-heard", "a node that was removed still takes part"},
	SlowLeaderStays:    {"slow-leader-stays", "a leader whose disk is slow does not hand over"},
	RemovedVoterAhead:  {"removed-voter-ahead", "a removed voter has the longest log, and blocks every election"},
	RemovedLeaderAhead: {"removed-leader-ahead", "a leader keeps proposing during its own removal, and then blocks every election"},
	CampaignAfterVote:  {"campaign-after-vote", "a follower campaigns just after its vote, and deposes the winner"},
	FormerLifeBelieved: {"former-life-believed", "a follower keeps trusting a leader that has restarted and is campaigning again"},

	OwnAckBeforeSync:        {"own-ack-before-sync", "a leader counts its own disk toward the quorum before its sync"},
	MarkerBeforeEntries:     {"marker-before-entries", "a snapshot is marked in the log before its entries are written"},
	MembersBeforeSync:       {"members-before-sync", "a node applies a membership change that it has not synced"},
	SampleEndsAtCommit:      {"sample-ends-at-commit", "a leader stops timing its disk when the entry is committed, and misses slow syncs"},
	HungDiskIgnored:         {"hung-disk-ignored", "a leader whose disk hangs keeps leading, and queues entries without limit"},
	CommitWaitsForOwnDisk:   {"commit-waits-for-own-disk", "a node applies only entries that it has synced"},
	ProposalsWaitForOwnDisk: {"proposals-wait-for-own-disk", "proposals wait for a write whose entries are committed already"},
	SlowDiskStaysInline:     {"slow-disk-stays-inline", "a disk that has become slow keeps blocking the event loop"},
	ProofWithoutSync:        {"proof-without-sync", "a replica counts as able to form a quorum although it has synced nothing"},

	ExpiresEarly:       {"expires-early", "a keep-alive gives three quarters of the TTL"},
	ExpiresLate:        {"expires-late", "a keep-alive gives three times the TTL"},
	ExpiresByWallClock: {"expires-by-wall-clock", "cluster time follows the wall clock"},
	RepliesNotSaved:    {"replies-not-saved", "the replies for exactly-once are not in the snapshot"},
	DeadlinesStale:     {"deadlines-stale", "a snapshot has sessions without the keep-alives since their rows were written"},
	DeadlinesTorn:      {"deadlines-torn", "a snapshot has keep-alives that came while it was walked"},
	RepliesIgnored:     {"replies-ignored", "a retried request is executed again"},
	SessionIDsAgain:    {"session-ids-again", "after a restore session IDs are drawn again from the first"},
	OpenedTwice:        {"opened-twice", "a repeated opening makes a second session"},
	NonceNotRemembered: {"nonce-not-remembered",
		"a late copy of a request opens its session again, with its first claim, after the session has ended"},
	DroppedNonceAccepted: {"dropped-nonce-accepted", "a nonce opens a session again once the full table of used nonces has dropped it"},
	HandleNonceIgnored:   {"handle-nonce-ignored", "a handle is accepted with the wrong nonce"},
	SessionLeavesClaim:   {"session-leaves-claim", "a session's waiting lock requests stay queued after the session ends"},
	SessionLeavesLock:    {"session-leaves-lock", "the end of a session leaves its locks held"},
	SessionLeavesKeys:    {"session-leaves-keys", "the end of a session leaves its keys"},

	GrantedDuringDelay:    {"granted-during-delay", "a lock is granted before its delay is over"},
	BrokenWithoutDelay:    {"broken-without-delay", "the delay of a lock does not begin when an operator breaks it"},
	BreakNotTold:          {"break-not-told", "a holder is not told that an operator broke its grant"},
	SharedBesideExclusive: {"shared-beside-exclusive", "a shared claim is granted beside an exclusive holder"},
	PermitsOverCapacity:   {"permits-over-capacity", "permits are granted beyond the capacity"},
	LastComeFirstServed:   {"last-come-first-served", "a claim is put at the head of the queue"},
	QueueJumped:           {"queue-jumped", "a new claim that fits is granted past those that wait"},
	FirstLockDecides:      {"first-lock-decides", "a claim for several locks is granted when the first of them is free"},
	WaitNeverEnds:         {"wait-never-ends", "the wait timeout of a lock request is ignored"},
	HoldNeverEnds:         {"hold-never-ends", "a grant outlasts its maximum hold time"},
	OpenedTooEarly:        {"opened-too-early", "a lock with a minimum hold time is granted again as soon as it is released"},
	WaiterNotRestored:     {"waiter-not-restored", "a restored state has no claims that wait"},
	ParkedLockLooksFree:   {"parked-lock-looks-free", "a lookup by name misses a parked lock"},
	ParkedClaimNotFound:   {"parked-claim-not-found", "a retry or a cancellation misses the claim of a parked lock"},
	ParkedWithWaiter:      {"parked-with-waiter", "a lock is parked although it has a waiter"},
	ParkedCopyOutdated:    {"parked-copy-outdated", "a lookup returns the copy of a parked lock after the lock has changed"},
	ParkedClaimSplit:      {"parked-claim-split", "a restore leaves one lock of a multi-lock claim parked"},
	HolderRowStays:        {"holder-row-stays", "the row of a shared holder stays when its tenure ends"},
	TenureForgotten:       {"tenure-forgotten", "the last tenures of a lock go with its history"},
	TokensAgain:           {"tokens-again", "after a restore tokens are drawn again from the first"},
	RestoreRunsAhead:      {"restore-runs-ahead", "every restore adds a gap to its backup, and so runs ahead of the next restore"},
	TokenOfEachLock:       {"token-of-each-lock", "every lock counts tokens of its own"},
	ReleasedByName:        {"released-by-name", "a release, a break and a fence look at the name and not at the token"},
	CancelledGrantStays:   {"cancelled-grant-stays", "a lock request that is granted during its cancellation keeps the lock"},
	ClaimComesBack:        {"claim-comes-back", "a late copy of an acquire makes a claim after that was released or cancelled"},
	PredecessorForgotten:  {"predecessor-forgotten", "a new holder or leader is not told of the one before"},

	EveryLossForced:          {"every-loss-forced", "a lock that is taken away passes on before its holder has stopped"},
	LostPermitClosesAll:      {"lost-permit-closes-all", "a lost permit or share blocks the whole lock"},
	ConfirmationNeedsSession: {"confirmation-needs-session", "a holder cannot confirm its stop after its session has ended"},
	LateConfirmationFrees:    {"late-confirmation-frees", "a late confirmation frees the place of a later holder"},
	KeepAliveHidesLoss:       {"keep-alive-hides-loss", "the response to a keep-alive does not report a lost grant"},
	ClosedBeforeStop:         {"closed-before-stop", "a client that gives up its session closes it while a holder still works"},

	AsideNotStored:        {"aside-not-stored", "a snapshot returns the claims of disconnected sessions to their queues"},
	FreeElectionKept:      {"free-election-kept", "a free election with disconnected candidates keeps its term in memory"},
	GrantedBeforeAllMoved: {"granted-before-all-moved", "a lock goes to a waiter that the same command is about to set aside"},
	ReturnNotAnnounced:    {"return-not-announced", "the holder of a cached lock is not told of a waiter that has returned"},
	MarkNotContradicted:   {"mark-not-contradicted", "a session that has a stream stays marked until its next keep-alive"},

	TermNotCounted:   {"term-not-counted", "a new leader begins no new term"},
	AnybodyIsLeader:  {"anybody-is-leader", "a session that is not the leader can set the value, resign or transfer"},
	ProclamationLost: {"proclamation-lost", "a proclamation is acknowledged and forgotten"},
	HandoverNotTold:  {"handover-not-told", "a leader is not told that another candidate leads in its place"},

	CompareIgnored:       {"compare-ignored", "a transaction succeeds whatever it compares"},
	TxnHalfDone:          {"txn-half-done", "a transaction executes only its first operation"},
	FailedCompareCounts:  {"failed-compare-counts", "a failed compare that writes nothing takes a revision"},
	CompactedTooFar:      {"compacted-too-far", "compaction drops history that it was to keep"},
	HistoryHasGaps:       {"history-has-gaps", "reading the history in pages skips a revision between two pages"},
	HistoryGrowthIgnored: {"history-growth-ignored", "a history that grows fast gives way too late to prevent a memory shortage"},
	EndedBurstCounts:     {"ended-burst-counts", "history gives way early because of a burst that has ended"},

	AnsweredBeforeCommit: {"answered-before-commit", "the leader answers a release when it has queued it"},
	AliveBeforeCommit:    {"alive-before-commit", "a keep-alive is acknowledged before the entry that tells of it is committed"},
	PauseCounted:         {"pause-counted", "the leader counts its own pauses as time in which it heard nobody"},
	StallCounted:         {"stall-counted", "time passes while the leader cannot commit"},
	ForwardedTwice:       {"forwarded-twice", "a message with forwarded commands that arrives twice is taken twice"},
	RepeatedUnnumbered:   {"repeated-unnumbered", "a transaction without a sequence is repeated when its outcome is unknown"},
	LeaderDatesAlone:     {"leader-dates-alone", "the clock of the leader alone decides the wall time"},
	CorrectedClockCounts: {"corrected-clock-counts", "the old reading of a corrected clock forms a majority with another wrong clock"},
	ClocksNotAwaited:     {"clocks-not-awaited", "a node reports the cell's time before it knows the clocks of a majority"},
	HalfOfClocksIgnored:  {"half-of-clocks-ignored", "a node that knows half of the clocks reports a time that none of them shows"},
	ApplyLagIgnored:      {"apply-lag-ignored", "a node that knows a minority of the clocks reports the time of a late entry"},
	OldOutlierCounts:     {"old-outlier-counts", "the old reading of a corrected clock forms a majority with the next wrong clock"},
	DriftCountsAsWrong:   {"drift-counts-as-wrong", "after an outage, a clock that is slightly behind loses against a wrong clock"},
	HalfWithoutMedian:    {"half-without-median", "after an outage, one wrong clock outvotes two correct ones in a cell of six nodes"},
	UnaryResponseCutOff:  {"unary-response-cut-off", "a graceful stop closes a connection before a unary response is written"},

	LearnersIgnored:     {"learners-ignored", "the level rises without a look at the learners"},
	SilentMemberIgnored: {"silent-member-ignored", "the level rises without a member that is not heard of"},
	FloorNotAwaited:     {"floor-not-awaited", "the level rises when all members say that they can, before their floors are on disk"},
	OldLevelForwarded:   {"old-level-forwarded", "a follower forwards a request to a leader that may write a level without the request's fields"},
	LaterFieldsRead:     {"later-fields-read", "a command with fields of a higher level is carried out below it"},

	OldRightsCount:      {"old-rights-count", "a command that was authorized earlier takes effect after its permission was revoked"},
	BlockedStillWaits:   {"blocked-still-waits", "a claim of an identity that was blocked is granted when its turn comes"},
	WatchNotJudgedAgain: {"watch-not-judged-again", "a watch continues after the permission for its range was revoked"},
	FirstNameDecides:    {"first-name-decides", "permission to read the first name of a range allows reading the whole range"},
	QuotaOutwaited:      {"quota-outwaited", "locks that are granted after a wait can exceed the holder's quota"},
	RangesInLog:         {"ranges-in-log", "every node reads what a transaction reads while all others wait"},
	AdoptionDated1970:   {"adoption-dated-1970", "in the first seconds of 1970, adopting an ended session opens a new session"},
	AttachIgnoresOwner:  {"attach-ignores-owner", "a waiting request attaches a session that another identity has just adopted"},

	CounterDoesNotJump: {"counter-does-not-jump", "the tokens of a block are granted again"},
	NoticeLost:         {"notice-lost", "the holder of a kept lock is not told of the first waiter"},

	ResumedOneLate:        {"resumed-one-late", "a watch from a revision begins with the one after it"},
	SkippedAtLag:          {"skipped-at-lag", "a watch that falls behind goes on with what is new"},
	PrevDropped:           {"prev-dropped", "a watch that asked for the value before is not told it"},
	GapNotTold:            {"gap-not-told", "a watch that fell behind the compacted history continues without an error"},
	ProgressTooSoon:       {"progress-too-soon", "a client of etcd is told that it has all changes while a watch is behind"},
	FragmentsMixed:        {"fragments-mixed", "other responses come between the fragments of a revision, where clients of etcd drop them"},
	OldStreamAttached:     {"old-stream-attached", "a late message on an abandoned stream moves the session back to that stream"},
	ReadsDelayRenewal:     {"reads-delay-renewal", "after a reconnect, large results leave ahead of the session's renewal"},
	StaleNodeTrustsLeader: {"stale-node-trusts-leader", "a node that knows a leader keeps its watchers, although no read succeeds"},
	MemberChangeHeld:      {"member-change-held", "a node that is out of sync holds a membership change, which no client may resend"},

	BelievesTooLong:   {"believes-too-long", "a client believes in its session for two times the TTL"},
	CountsFromReceipt: {"counts-from-receipt", "a client counts its deadline from the answer to a keep-alive, not from its sending"},
	UnlockedOnce:      {"unlocked-once", "an unlock whose answer is lost is not repeated"},
	LateGrantTaken:    {"late-grant-taken", "a grant is handed out after the session's own deadline"},
	OldNewsBelieved:   {"old-news-believed", "a client believes in a grant that it was told had ended before"},
	ClaimNotResent:    {"claim-not-resent", "a client does not ask what became of queued claims when it connects anew"},
	UnsafeFirstClaim: {"unsafe-first-claim",
		"a claim with a long TTL or a minimum hold time opens its session, so a failed call keeps the lock"},
	GrantsAfterNotice: {"grants-after-notice", "a client goes on granting a kept lock for which another claim waits"},
	GrantsInJeopardy:  {"grants-in-jeopardy", "a client grants a kept lock while no notice can reach it"},
	WaitHidesCycle: {"wait-hides-cycle",
		"a lock holder waits for a cached lock inside its client, which hides a deadlock from the cell"},
	FenceOpen:          {"fence-open", "a fence lets a smaller token pass"},
	AtMostFromArrival:  {"at-most-from-arrival", "a client counts AtMost from when the grant arrives"},
	CloseUnderFunction: {"close-under-function", "a client closes its session in the cell while a function of Do or Lead still runs"},
	NoBackpressure:     {"no-backpressure", "a client sends more commands than the cell remembers responses for"},
	StandbyUnused:      {"standby-unused", "a holder waits for a handshake although it has a standby connection"},
	SlowNodesFlooded:   {"slow-nodes-flooded", "a client keeps making extra attempts at a load balancer whose nodes are all slow"},
	BusyNodeAbandoned:  {"busy-node-abandoned", "a client leaves a node that is only slow because other clients are reconnecting"},
	StaysOnBadNode:     {"stays-on-bad-node", "a new client stays on a node without a leader until its call times out"},
	SettingsRepeated:   {"settings-repeated", "a client repeats a change of the settings, whose late copy undoes a later change"},

	LossNotNoticed:   {"loss-not-noticed", "the backups of a cluster that was recreated empty replace those of the lost cluster"},
	DamageSpoilsRest: {"damage-spoils-rest", "a damaged frame in a cluster backup makes all later cells unreadable"},

	FilesWithoutRow:    {"files-without-row", "the files of a cell are removed because the directory has no row of it"},
	IncarnationIgnored: {"incarnation-ignored", "a replica is taken for an earlier one of its cell on the same node"},
	OldDirectoryUsed:   {"old-directory-used", "after a restart a node acts on an older directory than before"},
	BeginsWithWanted:   {"begins-with-wanted", "a cell begins with the wanted members in place of the first ones"},
	EndedRowUnread:     {"ended-row-unread", "a name that is used again begins with the first token"},
	NameUsedTooSoon:    {"name-used-too-soon", "a name gets a new cell while the deleted one can still commit"},

	MissingReplicaIgnored: {"missing-replica-ignored", "the health check passes while a node that responds has no replica of a cell yet"},
	LeavingVoterIgnored:   {"leaving-voter-ignored", "ok-to-stop passes for a leaving voter whose vote the cell still needs"},
	CriticalZoneIgnored:   {"critical-zone-ignored", "the health check passes while one of three zones holds the quorum of a cell"},
	MissingZoneIgnored:    {"missing-zone-ignored", "the health check passes while a cell runs on a node whose zone is unknown"},
	PlacementIgnoresZones: {"placement-ignores-zones", "a cell is placed in a recovery site that no request has named"},

	LateRunUnreported:     {"late-run-unreported", "a cron job whose run has not started within the grace time gets no warning"},
	StartClearsFailure:    {"start-clears-failure", "a job's failure is cleared when its next run starts"},
	PauseClearsLate:       {"pause-clears-late", "a late job is healthy after a pause"},
	SkipUnreported:        {"skip-unreported", "a due time that loses its run to another schedule gets no warning"},
	UnstartedCallDropped:  {"unstarted-call-dropped", "a call that fails before it records its run is not repeated"},
	RenamedLineOverlaps:   {"renamed-line-overlaps", "an edited line of a named crontab starts during the run under its old name"},
	EarlierDueRepeated:    {"earlier-due-repeated", "a holder with a slow clock runs a due time of its predecessor under a new name"},
	FailedStartUsesPeriod: {"failed-start-uses-period", "a recorded run whose command never started is not repeated"},

	ShardMovesEarly: {"shard-moves-early", "a worker resigns a shard that moves before the shard's work has returned"},
	ShardNotRescued: {"shard-not-rescued", "no worker takes the shard that the plan gives to a failing worker"},
}
