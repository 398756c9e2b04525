//go:build unix

package rules

import "syscall"

// A row is a situation that all clients must handle alike.
type row struct {
	name    string // begins with the number of the rule
	run     func(*cell)
	differs exception // these clients have the other outcome that run describes
	omits   exception // the situation cannot arise in these clients
}

// An exception names clients, and what sets their language or runtime apart.
type exception struct {
	reason  string
	clients []client
}

func because(reason string, clients ...client) exception { return exception{reason, clients} }

var (
	hasOneCall   = because("the command makes one call, and has no main code beside it", command)
	hasEventLoop = because("only a program with an event loop can hang as a whole, and shows it", asyncio, node)
)

// matrix has the slow rows first.
var matrix = []row{
	{name: "7-leader-hangs", run: leaderHangs, differs: hasEventLoop},
	{name: "3-next-leader-after-outage", run: nextLeaderAfterOutage},
	{name: "3-holder-in-short-outage", run: holderInShortOutage},
	{name: "3-holder-in-long-outage", run: holderInLongOutage},

	{name: "1-first-call-in-outage", run: firstCallInOutage},
	{name: "1-later-call-in-outage", run: laterCallInOutage, omits: hasOneCall},
	{name: "1-queued-in-outage", run: queuedInOutage(0)},
	{name: "1-queued-in-outage-with-long-timeout", run: queuedInOutage(120)},
	{name: "1-timeout-ends-in-outage", run: timeoutEndsInOutage},
	{name: "2-candidate-starts-in-outage", run: candidateStartsInOutage},
	{name: "2-standby-in-outage", run: standbyInOutage},

	{name: "4-outer-lock-lost", run: outerLost("lock")},
	{name: "4-outer-leadership-lost", run: outerLost("lead")},
	{name: "5-child-outlives-loss", run: childOutlivesLoss},
	{name: "6-waiter-hangs", run: waiterHangs, differs: hasEventLoop},

	{name: "8-sigterm-while-held", run: endWhileHeld("lock", send(syscall.SIGTERM)), differs: diesOfSIGTERM},
	{name: "8-sigterm-while-queued", run: endWhileQueued("lock", send(syscall.SIGTERM)), differs: diesOfSIGTERM},
	{name: "8-sigint-while-held", run: endWhileHeld("lock", send(syscall.SIGINT)), differs: diesOfSIGINT},
	{name: "8-sigint-while-queued", run: endWhileQueued("lock", send(syscall.SIGINT)), differs: diesOfSIGINT},
	{name: "8-function-fails", run: functionEnds("fail")},
	{name: "8-function-exits", run: functionEnds("exit"),
		differs: because("an exit does not unwind the function", golang, java, node)},
	{name: "8-main-returns-while-held", run: endWhileHeld("background", tell("return")), omits: hasOneCall,
		differs: because("nothing ends the function, whose children may still work", threads, node)},
	{name: "8-main-fails-while-held", run: endWhileHeld("background", tell("fail")), omits: hasOneCall,
		differs: because("nothing ends the function, whose children may still work", golang, threads, node)},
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
	{name: "guide-transfer", run: guideHandsOver(transfer, lockDelay+atOnce)},
	{name: "guide-crash", run: guideHandsOver(send(syscall.SIGKILL), afterExpiry)},
}

var (
	diesOfSIGTERM = because("a library handles no signal, and the runtime exits at once", golang, java, threads, asyncio, node)
	diesOfSIGINT  = because("only Python turns SIGINT into an exception", golang, java, node)
	hasSupervisor = because("the command reports a wrong setup at its start with its exit code", command)
)
