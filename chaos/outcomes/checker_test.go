package outcomes

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/sdk"
)

const (
	// minProgressShare is the part of the time in which each shard must progress after the first failure.
	minProgressShare = 0.8
	// maxUnitGap is the longest time between two units of work that is not an interruption.
	maxUnitGap = 3 * unitTime
	// An election's signal must be on signalDelay after failuresUntilSignal failures, and a job's after one failure.
	failuresUntilSignal = 4
	signalDelay         = 5 * time.Second
	// minSignalTime is how long before the end of the fault a signal is due, however rarely the work was started.
	minSignalTime = 20 * time.Second
	// A client repeats its warning within maxWarningGap, and on average no sooner than after minWarningGap.
	maxWarningGap = 90 * time.Second
	minWarningGap = 2 * time.Second
	// maxResumeTime is how soon work must progress after its database has returned. A job's next due time is later.
	maxResumeTime = 30 * time.Second
	// quietTime is how long a row must have no signal to count as healthy.
	quietTime = 8 * time.Second
)

// rejectedCredential matches the messages that tell an operator what is wrong with a credential.
var rejectedCredential = regexp.MustCompile(`(?i)permission|may not|unauthenticated|credential|access token`)

type violationKind string

const (
	noEffect        violationKind = "the fault had no effect"
	noProgress      violationKind = "too little progress"
	noSignal        violationKind = "no lasting signal"
	noClientWarning violationKind = "no warning from the client"
	noisyClient     violationKind = "too many messages"
	falseSignal     violationKind = "a signal without a fault"
	noRecovery      violationKind = "no recovery"
)

type violation struct {
	kind   violationKind
	detail string
}

func (v violation) String() string { return string(v.kind) + ": " + v.detail }

func violated(kind violationKind, format string, args ...any) []violation {
	return []violation{{kind, fmt.Sprintf(format, args...)}}
}

// An outcome is what a row has observed about its fault.
type outcome struct {
	row
	events     history
	start, end time.Time // of the fault
	faulty     []int     // the machines that had the fault
}

func (o outcome) during(kind eventKind) history { return o.events.of(kind).between(o.start, o.end) }

// check returns the ways in which the outcome breaks the promise for its row.
func (o outcome) check() []violation {
	switch {
	case o.fault == databaseDown:
		return checkAnyProgress(o.row, o.events.between(o.end, o.end.Add(maxResumeTime)))
	case o.fault == logBlocked:
		if o.scope == onAll && o.checkSignal() == nil {
			return nil
		}
		return o.checkProgress()
	case o.fault.breaksCredential() && o.scope == onAll:
		return o.checkCredentialWarnings()
	case o.fault.breaksCredential():
		return append(o.checkProgress(), o.checkCredentialWarnings()...)
	case len(o.during(failed)) == 0:
		return violated(noEffect, "the work never failed, and was never stopped")
	case o.scope == onAll, o.isJob() && o.attempts == 0, o.preempts && !o.isGuardedBy(healthCheck):
		return append(o.checkSignal(), o.checkErrorIsLogged()...)
	}
	return append(o.checkProgress(), o.checkErrorIsLogged()...)
}

// checkProgress requires that a job succeeds in every period that leaves time for a retry before the fault ends. Other work must
// progress most of the time.
func (o outcome) checkProgress() []violation {
	progress := o.during(progressed)
	if o.isJob() {
		for due := o.start.Truncate(o.period).Add(o.period); o.end.Sub(due) >= libraryPeriod; due = due.Add(o.period) {
			if len(progress.between(due, due.Add(o.period))) == 0 {
				return violated(noProgress, "no success in the period that began %v into the fault", due.Sub(o.start).Round(time.Second))
			}
		}
		return nil
	}
	from := o.start
	if failures := o.during(failed); len(failures) > 0 {
		from = failures[0].at
	}
	for shard := range o.shardCount() {
		var working time.Duration
		for _, gap := range progress.inShard(shard).gaps(from, o.end) {
			if gap <= maxUnitGap {
				working += gap
			}
		}
		if total := o.end.Sub(from); working.Seconds() < minProgressShare*total.Seconds() {
			return violated(noProgress, "shard %d worked for %.0f of %.0f s", shard, working.Seconds(), total.Seconds())
		}
	}
	return nil
}

// checkSignal requires the cluster's signal in every sample from its due time on. If only one machine has the fault, a job's success
// ends the requirement until the job's next failure.
func (o outcome) checkSignal() []violation {
	samples := o.during(sampled).between(o.signalDue(), o.end)
	if o.isJob() && o.scope == onOne {
		samples = samples.where(func(sample event) bool {
			failures := o.during(failed).between(o.start, sample.at.Add(-signalDelay))
			return len(failures) > 0 && len(o.during(progressed).between(failures[len(failures)-1].at, sample.at)) == 0
		})
	}
	on := samples.where(event.isSignal)
	if len(on) == 0 || len(on) < len(samples) {
		warned := samples.where(func(e event) bool { return e.text != "" })
		return violated(noSignal, "of %d samples, %d had a warning, and %d also its metric", len(samples), len(warned), len(on))
	}
	return nil
}

func (o outcome) signalDue() time.Time {
	count := failuresUntilSignal
	if o.isJob() || o.isGuardedBy(healthCheck) { // An unhealthy candidate does not try again.
		count = 1
	}
	delay := signalDelay
	if o.fault == crashes { // The cluster learns of a crash when the session expires.
		delay += sdk.DefaultTTL
	}
	if o.isGuardedBy(healthCheck) && (o.client == node || o.client == java) {
		delay += sdk.DefaultLockDelay // The cancelled function throws, so the client resigns only after the lock delay.
	}
	due := []time.Time{o.end.Add(-minSignalTime)}
	for shard := range o.shardCount() {
		if failures := o.during(failed).inShard(shard); len(failures) >= count {
			due = append(due, failures[count-1].at.Add(delay))
		}
	}
	return slices.MinFunc(due, time.Time.Compare)
}

// checkCredentialWarnings requires that each faulty machine keeps reporting its rejected credential, at a low rate.
func (o outcome) checkCredentialWarnings() []violation {
	for _, machine := range o.faulty {
		warnings := o.warnings(machine, rejectedCredential.MatchString)
		if gap := slices.Max(warnings.gaps(o.start, o.end)); gap > maxWarningGap {
			return violated(noClientWarning, "machine %d did not name the work and its credential for %.0f s", machine, gap.Seconds())
		}
		if len(warnings) > int(o.end.Sub(o.start)/minWarningGap) {
			return violated(noisyClient, "machine %d warned %d times", machine, len(warnings))
		}
	}
	return nil
}

// checkErrorIsLogged requires that a library does not swallow the error of a leader's function. A job's record shows its failures.
func (o outcome) checkErrorIsLogged() []violation {
	if o.client == cli || o.isJob() || o.fault == hangs || o.fault == crashes {
		return nil
	}
	for _, machine := range o.faulty {
		if len(o.warnings(machine, func(line string) bool { return strings.Contains(line, workError) })) == 0 {
			return violated(noClientWarning, "machine %d did not log the error of its work", machine)
		}
	}
	return nil
}

// warnings returns a machine's lines that give a cause, and belong to a message with the name of the work. A message may have several
// lines. The name itself gives no cause, although it contains the name of the fault.
func (o outcome) warnings(machine int, givesCause func(line string) bool) history {
	lines := o.during(logged).onMachine(machine)
	naming := lines.where(func(e event) bool { return strings.Contains(e.text, o.String()) })
	return lines.where(func(e event) bool {
		isNamed := len(naming.between(e.at.Add(-time.Second), e.at.Add(time.Second))) > 0
		return isNamed && givesCause(strings.ReplaceAll(e.text, o.String(), ""))
	})
}

func checkAnyProgress(r row, events history) []violation {
	for shard := range r.shardCount() {
		if len(events.of(progressed).inShard(shard)) == 0 {
			return violated(noProgress, "shard %d did no work", shard)
		}
	}
	return nil
}

// checkHealthy requires that the work has progressed after since, and that the row has had no signal for quietTime.
func checkHealthy(r row, events history, since, now time.Time) []violation {
	quietSince := now.Add(-quietTime)
	if found := checkAnyProgress(r, events.between(since, quietSince)); found != nil {
		return found
	}
	recent := events.between(quietSince, now)
	for _, e := range recent {
		if (e.kind == sampled && (e.text != "" || e.alerting)) || (e.kind == logged && r.client != cli) {
			return violated(falseSignal, "%s %q (alerting metric: %t)", e.kind, e.text, e.alerting)
		}
	}
	if r.isJob() {
		return nil
	}
	return checkAnyProgress(r, recent)
}

// compareWithKnown returns an error unless the violations are exactly the known failure. The zero knownFailure allows none.
func compareWithKnown(found []violation, known knownFailure) error {
	switch {
	case known.kind == "" && len(found) > 0:
		return fmt.Errorf("%v", found)
	case known.kind != "" && len(found) == 0:
		return fmt.Errorf("the row passes: remove it from knownFailures (%s)", known.cause)
	case len(found) > 1 || (len(found) == 1 && found[0].kind != known.kind):
		return fmt.Errorf("%v, want only the known failure %q (%s)", found, known.kind, known.cause)
	}
	return nil
}
