package jobrecord

// MaxOutputBytes limits all stored output of a record together. With more, the largest record would exceed [MaxBytes].
const MaxOutputBytes = 8 << 10

// The values of [Run.Keeps]. Readers ignore other values.
const (
	KeepsStderr = "stderr"
	KeepsOutput = "output" // both streams
)

// KeepStderr stores the output of a failed or lost run. It keeps the output of the period's first attempt, and removes all other output.
// The text may be empty. The run with that token must be over. KeepStderr returns false, and has no effect, if that run has succeeded or
// is not the last run.
func KeepStderr(r *Record, token uint64, text string) bool {
	last := r.Last()
	if last == nil || last.Token != token || !last.failed(false) {
		return false
	}
	text = LastBytes(text, MaxOutputBytes)
	first := last.rootFailure()
	isReplaced := first == last.replaced
	DropOutput(r)
	if first == nil {
		last.Stderr, last.first = text, nil
		return true
	}
	forFirst, forLast := divide(MaxOutputBytes, len(first.Stderr), len(text))
	last.Stderr, first = shortenOutput(text, forLast), first.withStderr(shortenOutput(first.Stderr, forFirst))
	if isReplaced {
		last.replaced = first
	} else {
		last.first = first
	}
	return true
}

// DropOutput removes all stored output from a record.
func DropOutput(r *Record) {
	for i := range r.Runs {
		run := &r.Runs[i]
		run.Stderr, run.replaced, run.first = "", run.replaced.withStderr(""), run.first.withStderr("")
	}
}

// ExplainMissingOutput says where the output is, if a job's latest failure on a host has stored none. last is the job's last run.
// isInLog is false if the failed run had no output at all.
func ExplainMissingOutput(last *Run, host string) (text string, isInLog bool) {
	seeLog := "see the scheduler's log on " + host
	isSilent := last.Result(false) == ResultFailed // Otherwise the text may have been lost with the machine.
	switch {
	case last.Cause == CauseRestored:
		return "the schedulers' logs show whether the job has run", true
	case last.Keeps == KeepsOutput && isSilent:
		return "the command wrote no output", false
	case last.Keeps == KeepsOutput:
		return "no output was stored; " + seeLog, true
	case last.Keeps == KeepsStderr && isSilent:
		return "the command wrote nothing to standard error; for its standard output, " + seeLog + ", or add --keep-output to the job", true
	}
	return "for its output, " + seeLog + "; add --keep-output to the job to see it here", true
}
