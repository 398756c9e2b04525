// Package termreason defines the reasons with which a leader says how its work ended. A cell stores the reason of a resignation at
// every feature level from 3, so servers and clients only have to agree on the text. An empty reason means that the work succeeded.
package termreason

import "strings"

const (
	// Stopped is the reason of a leader whose work was stopped before it could succeed or fail.
	Stopped = "stopped"
	// Removed is the reason of the term with which conch elections rm retires an election.
	Removed = "removed by conch elections rm"
	// Preempted is the reason that the cell itself records, from level 8 on, for a term that a preemption has ended.
	Preempted = "preempted by a candidate of higher priority"

	failedPrefix = "failed: "
	maxBytes     = 256 // the cell's limit for any reason
)

// Failed returns the reason of a leader whose work has failed. The result is one line of valid UTF-8 within the cell's limit.
func Failed(cause string) string {
	reason := failedPrefix + strings.Join(strings.Fields(cause), " ")
	return strings.ToValidUTF8(reason[:min(len(reason), maxBytes)], "")
}

// Cause is the inverse of Failed. ok is false for any other reason.
func Cause(reason string) (cause string, ok bool) { return strings.CutPrefix(reason, failedPrefix) }

// IsReport reports whether a reason is Stopped or a result of Failed.
func IsReport(reason string) bool {
	return reason == Stopped || strings.HasPrefix(reason, failedPrefix)
}
