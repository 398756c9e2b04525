package jobs

import (
	"cmp"
	"time"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/internal/jobrecord"
)

// This file decides which changes of a job, or of a warning of conch status, cause a message of conch jobs notify. It implements the
// table in docs/jobs.md, and has no I/O.

// reminderInterval is the time after which a lasting alert is sent again. It is just under a day, so that a pass that is scheduled once a
// day finds the reminder due although it starts a little earlier.
const reminderInterval = 24*time.Hour - time.Minute

// stateRemoved is the state in a message about a job that no longer exists.
const stateRemoved = "removed"

// sentAlert is what a command has been told about a job or a warning. The zero value means that there is no alert.
type sentAlert struct {
	State string `json:"-"` // has a key of its own; see alertKeys
	// SentMillis is the time of the latest message on the cluster's clock. It is 0 if only the State is stored.
	SentMillis int64 `json:"sent_ms"`
	// PeriodMillis and Cause are the [jobrecord.Summary.FailureIdentity] in the latest message.
	PeriodMillis int64  `json:"period_ms,omitempty"`
	Cause        string `json:"cause,omitempty"`
	// SuccessMillis is the end of the job's latest success when the job was last seen to alert, or 0. Any other success is a recovery.
	SuccessMillis int64 `json:"success_ms,omitempty"`
	replicaProblems
	// Text and IsSevere are those of a [report.Warning]. They are zero for a job.
	Text     string `json:"text,omitempty"`
	IsSevere bool   `json:"severe,omitempty"`
}

// replicaProblems are the problems of a job that no run repairs. Each causes a message, even if the job already alerts.
type replicaProblems struct {
	HasRejectedCrontab bool `json:"rejected,omitempty"`
	LacksReplica       bool `json:"no_replica,omitempty"`
	LacksStandby       bool `json:"no_standby,omitempty"`
	ReplicasDisagree   bool `json:"disagree,omitempty"`
}

// exceeds reports whether p has a problem that known lacks.
func (p replicaProblems) exceeds(known replicaProblems) bool {
	return (p.HasRejectedCrontab && !known.HasRejectedCrontab) || (p.LacksReplica && !known.LacksReplica) ||
		(p.LacksStandby && !known.LacksStandby) || (p.ReplicasDisagree && !known.ReplicasDisagree)
}

func (p replicaProblems) hasAny() bool { return p != replicaProblems{} }

// jobStatus is what a pass has found out about a job.
type jobStatus struct {
	// sentAlert is what to record after a message with the text alert.
	sentAlert
	alert string // empty unless the state alerts

	isRunning, isRetrying, isPaused bool

	// These fields are set only for a job of a named crontab.
	crontab         string // its name, with a final slash
	coverage        string // see [jobrecord.Summary.DescribeCoverage]
	hasOtherProblem bool
}

// statusOf returns the status of a job. For the job that sends the messages, only the problems of its crontab count. Its failures and
// missed runs are left to a heartbeat monitor, because the job could report them only when it works again.
func statusOf(j *report.Job, isSender bool) jobStatus {
	state := j.State()
	status := jobStatus{State: cmp.Or(state.State, stateRemoved), SentMillis: j.Now.UnixMilli(), alert: state.Alert}
	s, isJob := j.Summarize()
	if !isJob {
		return status
	}
	status.replicaProblems = replicaProblems{
		s.HasRejectedCrontab(j.Now), s.LacksReplica(j.Now) && !isSender, s.LacksStandby(j.Now),
		s.Coverage.Disagrees || s.Coverage.ForeignHost != "",
	}
	if jobrecord.IsInCrontab(&s.Record) {
		status.crontab, _ = jobrecord.SplitName(j.Name)
		status.coverage = s.DescribeCoverage(j.Now)
		status.hasOtherProblem = s.Problem(j.Now, j.Running) != status.coverage || s.IsPausedTooLong(j.Now)
	}
	if isSender {
		status.State, status.alert = jobrecord.StateOK.String(), ""
		if status.hasAny() {
			status.State = jobrecord.StateWarning.String()
			status.alert = cmp.Or(s.DescribeRejectedCrontab(j.Now), s.DescribeCoverage(j.Now))
		}
		return status
	}
	if period, cause := s.FailureIdentity(j.Running); cause != "" {
		status.PeriodMillis, status.Cause = period.UnixMilli(), cause
	}
	if !s.LastSuccess.IsZero() {
		status.SuccessMillis = s.LastSuccess.UnixMilli()
	}
	status.isRunning, status.isRetrying, status.isPaused = j.Running, s.IsRetrying(j.Now, j.Running), s.Paused(j.Now)
	return status
}

func (s *sentAlert) is(state jobrecord.State) bool { return s.State == state.String() }

// alertChange is what a pass does about one job or warning.
type alertChange struct {
	name            string // of the job, or the ID of the warning
	isStatusWarning bool
	subject         string // the job's name with its file and line; empty for a warning
	text            string // of the message; empty if only the record changes
	state           string // for the command's environment
	isReminder      bool
	isRecorded      bool      // an earlier message has a record
	record          sentAlert // to be stored after the message
	// event is equal for the changes that one message reports, or is empty. alike has the changes that this change's message stands for.
	event string
	alike []alertChange
}

// key tells the changes of a pass apart.
func (c *alertChange) key() string {
	if c.isStatusWarning {
		return "warning/" + c.name
	}
	return "job/" + c.name
}

// compareWarning is like compareAlert for a warning of conch status. w is nil if the warning has ended.
func compareWarning(sent sentAlert, w *report.Warning, now time.Time) alertChange {
	status := jobStatus{State: jobrecord.StateOK.String(), SentMillis: now.UnixMilli()}
	if w != nil {
		status.State, status.alert = jobrecord.StateWarning.String(), "warning: "+w.Text
		status.Text, status.IsSevere = jobrecord.TruncateText(w.Text), w.IsSevere
	}
	change := compareAlert(sent, status)
	if w == nil && change.text != "" {
		change.text = "conch status no longer warns: " + sent.Text
	}
	change.isStatusWarning = true
	return change
}

// compareAlert returns what to tell and to record about a job, given what was sent before.
func compareAlert(sent sentAlert, now jobStatus) alertChange {
	if sent.State != "" && sent.SentMillis == 0 {
		sent = completeAlert(sent.State, now)
	}
	hasNewReplicaProblem := now.exceeds(sent.replicaProblems)
	switch {
	case sent.State == "" && now.alert == "":
		return alertChange{}
	case sent.State != "" && awaitsResult(sent, now):
		sent.replicaProblems = now.replicaProblems
		if hasNewReplicaProblem {
			return alertChange{text: now.alert, state: now.State, record: sent}
		}
		return alertChange{record: sent}
	case now.alert == "":
		return describeEnd(sent, now)
	}
	isNewCause := now.is(jobrecord.StateFailed) && now.PeriodMillis != sent.PeriodMillis && now.Cause != sent.Cause
	isNew := now.State != sent.State || isNewCause || hasNewReplicaProblem || (now.IsSevere && !sent.IsSevere)
	// The difference is negative after the cluster's clock was set back.
	if isNew || (time.Duration(now.SentMillis-sent.SentMillis)*time.Millisecond).Abs() >= reminderInterval {
		return alertChange{text: now.alert, state: now.State, isReminder: !isNew, record: now.sentAlert}
	}
	sent.SuccessMillis, sent.replicaProblems = now.SuccessMillis, now.replicaProblems
	return alertChange{record: sent}
}

// findEvent returns the event of a job's change. All lines of a named crontab have the same replicas, so a problem of those is one event,
// and so is its end.
func findEvent(change alertChange, sent sentAlert, now jobStatus) string {
	told := sent
	told.replicaProblems = now.replicaProblems
	hadProblem := sent.is(jobrecord.StateWarning) && (sent.LacksReplica || sent.LacksStandby || sent.ReplicasDisagree)
	switch {
	case now.crontab == "" || change.text == "":
	case now.coverage != "" && (!now.hasOtherProblem || (sent.State != "" && compareAlert(told, now).text == "")):
		return now.crontab + " " + now.coverage
	case now.alert == "" && !now.isPaused && hadProblem:
		return now.crontab
	}
	return ""
}

// mergeEvents leaves one message for each event.
func mergeEvents(messages []alertChange) (merged []alertChange) {
	first := map[string]int{} // by event
	for _, m := range messages {
		if i, isKnown := first[m.event]; isKnown && m.event != "" {
			merged[i].alike = append(merged[i].alike, m)
			continue
		}
		first[m.event], merged = len(merged), append(merged, m)
	}
	for i, m := range merged {
		if m.alike != nil {
			merged[i].text += "; the same replicas run " + report.Count(len(m.alike), "other job") + " of its crontab"
		}
	}
	return merged
}

// completeAlert guesses the details of an alert of which only the state is stored, so that the alert is not repeated. Version 1.5 stored
// no details, and a role or a quota may reject them.
func completeAlert(state string, now jobStatus) sentAlert {
	sent := now.sentAlert
	sent.State = state
	if now.is(jobrecord.StateOK) { // The last run has most likely ended the alert.
		sent.SuccessMillis = 0
	}
	return sent
}

// awaitsResult reports whether an alert stays as it is until a run in progress, or an expected retry, has a result.
func awaitsResult(sent sentAlert, now jobStatus) bool {
	switch {
	case now.isPaused, now.alert != "" && !now.is(jobrecord.StateWarning):
		return false
	case sent.is(jobrecord.StateWarning) && (sent.hasAny() || now.alert != ""): // No run has ended this warning.
		return false
	}
	return now.isRetrying || (now.isRunning && !hasSucceededSince(sent, now))
}

func hasSucceededSince(sent sentAlert, now jobStatus) bool {
	return now.SuccessMillis != 0 && now.SuccessMillis != sent.SuccessMillis
}

// describeEnd returns the message about a job that no longer alerts.
func describeEnd(sent sentAlert, now jobStatus) alertChange {
	end := alertChange{state: now.State}
	if now.is(jobrecord.StateRunning) { // In a subject, that word would not say that the alert has ended.
		end.state = jobrecord.StateOK.String()
	}
	switch {
	case now.State == stateRemoved:
		end.text = "was removed"
	case now.isPaused:
		end.text = "was paused"
	case sent.is(jobrecord.StateWarning):
		end.text = "no longer has a warning"
	case hasSucceededSince(sent, now):
		end.text = "has recovered"
	default:
		end.text = "no longer alerts, but has not succeeded since the alert"
	}
	return end
}
