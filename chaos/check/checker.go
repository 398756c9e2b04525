package check

import (
	"fmt"
	"slices"
)

// Violation is a guarantee that a history breaks.
type Violation struct {
	Checker string // The name of the checker that found the violation.
	Text    string
}

// String returns the checker's name and the finding.
func (v Violation) String() string { return v.Checker + ": " + v.Text }

// Checker looks for violations of one property.
type Checker struct {
	Name     string
	Property string // The property in words.
	// CaseKinds names the kinds of cases that the checker examines and counts. A history without a case of some kind proves nothing
	// about that kind.
	CaseKinds []string
	check     func(h *History, r *reporter)
}

// These are the kinds of cases that the checkers count.
const (
	changesReplayed = "changes replayed"

	tokensGranted = "grants in the audit"
	tokensSeen    = "grants that a client received"
	orderedGrants = "grants asked for after another had returned"

	valuesWritten = "values written"

	grantsSeen             = "grants that were answered"
	grantsUnseen           = "grants that no client received"
	endsSeen               = "ends that were answered"
	heldRejections         = "refusals for a holder"
	heldRejectionsAfterEnd = "of them for one that ended, with something seen after that"
	proclamationsSeen      = "proclamations that were answered"

	keysWritten    = "transactions that wrote"
	keysRead       = "transactions that read"
	keysUnanswered = "transactions that happened without an answer"
	keysOfSessions = "keys that ended with their session"

	orderedPairs = "operations asked for after another had returned"

	changesSeen    = "changes that were delivered"
	prevsSeen      = "replaced records that were delivered"
	watchesResumed = "watches that went on after a gap"

	expiredLocks   = "expired sessions that held a lock"
	expiredLeaders = "expired sessions that led an election"
	expiredKeys    = "ended sessions that owned a key"

	sequentialHolds = "beliefs after another's"
	concurrentHolds = "beliefs beside another's"

	tenuresEnded        = "tenures that an operator ended"
	sessionsEnded       = "sessions that an operator ended"
	tokensRefused       = "operators refused for their token"
	tenuresRevoked      = "tenures that ended at the request of an operator or a leader"
	revocationsNoticed  = "clients that were notified of that"
	workAfterRevocation = "holders that worked on after an intervention that waits"
	workAfterForce      = "holders that worked on after a forced intervention"

	resizedRecords = "records of resized semaphores"
)

// Checkers returns all checkers.
func Checkers() []Checker {
	return []Checker{
		{"audit", "every revision changes something, none is missing, and a record's revisions and version follow from its changes",
			[]string{changesReplayed}, checkAudit},
		{"tokens", "tokens of grants rise with revisions, are never given twice, and a claim that was granted before another was made has the smaller one",
			[]string{tokensGranted, tokensSeen, orderedGrants}, checkTokens},
		{"exactly once", "a value is written once, and never by a request that was refused",
			[]string{valuesWritten}, checkExactlyOnce},
		{"grants", "every grant, release and change of a leader that was answered is in the audit, and a client asked for everything there",
			[]string{grantsSeen, grantsUnseen, endsSeen, heldRejections, heldRejectionsAfterEnd, proclamationsSeen}, checkGrants},
		{"keys", "every answer about keys is what the keys' specification says at its revision, and a request or the end of a session explains every change of a key",
			[]string{keysWritten, keysRead, keysUnanswered, keysOfSessions}, checkKeys},
		{"real time", "an operation that returned before another was invoked has the smaller revision",
			[]string{orderedPairs}, checkRealTimeOrder},
		{"watches", "a watch or an observer gets every change of its range once, in order, in whole revisions, from the revision asked for",
			[]string{changesSeen, prevsSeen, watchesResumed}, checkWatches},
		{"never early", "no session expires while its client may rely on it",
			[]string{expiredLocks, expiredLeaders, expiredKeys}, checkSessionExpiry},
		{"beliefs", "no two clients believe in incompatible holds of a lock at a moment",
			[]string{sequentialHolds, concurrentHolds}, checkMutualExclusion},
		{"interventions",
			"what an operator ended has ended, no client lost anything that way without a request, and only its holder is notified",
			[]string{tenuresEnded, sessionsEnded, tokensRefused, tenuresRevoked, revocationsNoticed, workAfterRevocation, workAfterForce},
			checkInterventions},
		{"resizes", "a resized semaphore has the capacity of its last resize",
			[]string{resizedRecords}, checkResizes},
	}
}

// Count is the number of cases of one kind that a checker examined. A case is an operation, a change or a pair that could have been a
// violation.
type Count struct {
	Checker string
	What    string
	N       int
}

// String formats the count as a line of a report.
func (c Count) String() string { return fmt.Sprintf("%10d  %s: %s", c.N, c.Checker, c.What) }

// Report is the result of all checkers.
type Report struct {
	Violations []Violation
	// Counts lists all kinds of cases in a fixed order. A count of 0 means that the history proves nothing about that kind.
	Counts []Count
}

// RunAll runs all checkers on a history.
func RunAll(h *History) Report {
	var out Report
	for _, c := range Checkers() {
		r := c.run(h)
		out.Violations = append(out.Violations, r.found...)
		if (c.Name == "interventions" && h.Interventions == nil) ||
			(c.Name == "resizes" && !slices.ContainsFunc(h.Resizes, func(x Resize) bool { return x.Outcome == Done })) {
			continue // The history has no such operator requests.
		}
		for _, what := range c.CaseKinds {
			out.Counts = append(out.Counts, Count{c.Name, what, r.cases[what]})
		}
	}
	return out
}

// Unexercised returns the kinds of cases that did not occur in the history.
func (j Report) Unexercised() []Count {
	var out []Count
	for _, c := range j.Counts {
		if c.N == 0 {
			out = append(out, c)
		}
	}
	return out
}

// Check returns the violations that the checker finds in a history, up to maxViolations.
func (c Checker) Check(h *History) []Violation { return c.run(h).found }

func (c Checker) run(h *History) *reporter {
	r := &reporter{checker: c.Name, cases: map[string]int{}}
	c.check(h, r)
	return r
}

// maxViolations limits the violations that one checker reports.
const maxViolations = 20

// reporter collects what a checker finds.
type reporter struct {
	checker string
	found   []Violation
	cases   map[string]int
}

// countCase counts one examined case of a kind.
func (r *reporter) countCase(what string) { r.cases[what]++ }

func (r *reporter) failf(format string, args ...any) {
	if len(r.found) < maxViolations {
		r.found = append(r.found, Violation{Checker: r.checker, Text: fmt.Sprintf(format, args...)})
	}
}
