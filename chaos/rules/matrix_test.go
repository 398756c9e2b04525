//go:build unix

package rules

import "syscall"

// A row is a situation that all clients must handle alike.
type row struct {
	name    string // begins with the number of the rule
	run     func(*cell)
	differs exception // these clients have the other outcome that run describes
	delays  exception // a cancellation ends the function of these clients with an exception, so they hand over after the lock delay
	omits   exception // the situation cannot arise in these clients
}

// An exception names clients, and what sets their language or runtime apart.
type exception struct {
	reason  string
	clients []client
}

func because(reason string, clients ...client) exception { return exception{reason, clients} }

var (
	hasOneCall     = because("the command makes one call, and has no main code beside it", command)
	hasEventLoop   = because("only a program with an event loop can hang as a whole, and shows it", asyncio, node)
	hasNoLoop      = because("a program without an event loop takes its grant at once", command, golang, java, threads)
	isNotCancelled = because("nothing in the process can cancel the command or a Python thread", command, threads)
	mayLeaveWork   = because("threads and child processes can outlive a cancelled function", java, asyncio, node)
)

// matrix has the slow rows first.
var matrix = []row{
	{name: "7-leader-hangs", run: leaderHangs, differs: hasEventLoop},
	{name: "7-hung-leader-is-replaced", run: hungLeaderIsReplaced,
		differs: because("the command kills work that ignores its loss", command)},
	{name: "6-waiter-hangs", run: waiterHangs("lock"), omits: hasNoLoop},
	{name: "6-candidate-hangs", run: waiterHangs("lead"), omits: hasNoLoop},
	{name: "3-next-leader-after-outage", run: nextLeaderAfterOutage},
	{name: "3-job-ends-in-outage", run: jobEndsInOutage, omits: because("Go programs run jobs with sdk/gocron", golang)},
	{name: "3-holder-in-short-outage", run: holderInShortOutage},
	{name: "3-holder-in-long-outage", run: holderInLongOutage},

	{name: "1-first-call-in-outage", run: firstCallInOutage},
	{name: "1-later-call-in-outage", run: laterCallInOutage, omits: hasOneCall},
	{name: "1-queued-in-outage", run: queuedInOutage(0)},
	{name: "1-queued-in-outage-with-long-timeout", run: queuedInOutage(120)},
	{name: "1-timeout-ends-in-outage", run: timeoutEndsInOutage},
	{name: "1-timeout-ends-while-node-hangs", run: timeoutEndsWhileNodeHangs},
	{name: "1-timeout-ends-after-outage", run: timeoutEndsAfterOutage},
	{name: "1-queued-in-recreated-cluster", run: queuedInReplacedCluster("lock", recreate)},
	{name: "1-queued-in-recovered-cluster", run: queuedInReplacedCluster("lock", recoverMembers)},
	{name: "2-standby-in-recreated-cluster", run: queuedInReplacedCluster("lead", recreate)},
	{name: "2-standby-in-recovered-cluster", run: queuedInReplacedCluster("lead", recoverMembers)},
	{name: "2-candidate-starts-in-outage", run: candidateStartsInOutage},
	{name: "2-standby-in-outage", run: standbyInOutage},

	{name: "4-outer-lock-lost", run: outerLost("lock")},
	{name: "4-outer-leadership-lost", run: outerLost("lead")},
	{name: "5-child-outlives-loss", run: childOutlives("lock", breakLock)},
	{name: "5-child-outlives-cancellation", run: childOutlives("background", tell("cancel")), omits: isNotCancelled},
	{name: "5-child-outlives-timeout", run: childOutlives("background", tell("timeout")),
		omits: because("only asyncio has a timeout that differs from other cancellations", command, golang, java, threads, node)},
	{name: "5-child-outlives-close", run: childOutlives("background", tell("close")), omits: isNotCancelled,
		differs: because("Close waits only a second for the function, and then leaves the lock to expire", golang)},
	{name: "5-child-outlives-exit", run: childOutlives("background", cancelAndExit), omits: isNotCancelled},
	{name: "5-cancellation-ends-function", run: cancellationEndsFunction, omits: isNotCancelled, delays: mayLeaveWork},
	{name: "5-exit-after-cancellation", run: exitAfterCancellation, omits: isNotCancelled,
		delays: because("the worker closes its client, which waits for the lock delay", java, asyncio)},
	{name: "6-waiter-blocks-for-ttl", run: waiterBlocksForTTL("lock"), omits: hasNoLoop},
	{name: "6-candidate-blocks-for-ttl", run: waiterBlocksForTTL("lead"), omits: hasNoLoop},

	{name: "8-sigterm-while-held", run: endWhileHeld("lock", send(syscall.SIGTERM)), differs: diesOfSIGTERM},
	{name: "8-sigterm-while-queued", run: endWhileQueued("lock", send(syscall.SIGTERM)), differs: diesOfSIGTERM},
	{name: "8-sigint-while-held", run: endWhileHeld("lock", send(syscall.SIGINT)), differs: diesOfSIGINT,
		delays: because("SIGINT cancels the main task", asyncio)},
	{name: "8-sigint-while-queued", run: endWhileQueued("lock", send(syscall.SIGINT)), differs: diesOfSIGINT},
	{name: "8-function-fails", run: functionEnds("fail")},
	{name: "8-function-exits", run: functionEnds("exit"),
		differs: because("an exit does not unwind the function", golang, java, node)},
	{name: "8-main-returns-while-held", run: endWhileHeld("background", tell("return")), omits: hasOneCall,
		differs: because("nothing ends the function, whose children may still work", threads, node), delays: closesClient},
	{name: "8-main-fails-while-held", run: endWhileHeld("background", tell("fail")), omits: hasOneCall,
		differs: because("nothing ends the function, whose children may still work", golang, threads, node), delays: closesClient},
	{name: "8-main-returns-while-queued", run: endWhileQueued("background", tell("return")), omits: hasOneCall},
	{name: "8-main-fails-while-queued", run: endWhileQueued("background", tell("fail")), omits: hasOneCall,
		differs: because("log.Fatal runs no deferred call, and Go has no exit hook", golang)},

	{name: "9-candidate-denied", run: candidateDenied, differs: hasSupervisor},
	{name: "9-revoked-before-start", run: revokedBeforeStart, differs: hasSupervisor},
	{name: "9-revoked-while-leading", run: revokedWhileLeading},
	{name: "9-revoked-while-waiting", run: revokedWhileWaiting},
	{name: "10-candidate-logs", run: candidateLogs},
	{name: "11-error-of-holder", run: errorOfHolder},
	{name: "11-error-of-waiter", run: errorOfWaiter},
	{name: "12-lock-beside-leader", run: lockBesideLeader,
		differs: because("the command has a documented exit code for every lock that it does not get", command)},
	{name: "12-candidate-beside-lock", run: candidateBesideLock},

	{name: "guide-deploy", run: guideHandsOver(send(syscall.SIGTERM), atOnce)},
	{name: "guide-interrupt", run: guideHandsOver(send(syscall.SIGINT), atOnce)},
	{name: "guide-transfer", run: guideHandsOver(transfer, atOnce)},
	{name: "guide-crash", run: guideHandsOver(send(syscall.SIGKILL), afterExpiry)},
}

var (
	diesOfSIGTERM = because("a library handles no signal, and the runtime exits at once", golang, java, threads, asyncio, node)
	diesOfSIGINT  = because("only Python turns SIGINT into an exception", golang, java, node)
	closesClient  = because("the close of the client cancels the function", java, asyncio)
	hasSupervisor = because("the command reports a wrong setup at its start with its exit code", command)
)
