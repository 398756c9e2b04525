package machine

import (
	"fmt"
	"strings"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/record"
)

// JobAudit describes the audit event of a transaction in which an operator pauses, resumes or removes a periodic job. The zero
// value requests no event.
type JobAudit struct {
	Action Action // ActionPause, ActionResume or ActionRemove
	Reason string
	By     string // the operator's name, as claimed by the client
}

func (j *JobAudit) serialize(c *record.Codec) {
	record.String(c, &j.Action)
	record.String(c, &j.Reason, &j.By)
}

// isRequested reports whether the transaction asks for an audit event.
func (j *JobAudit) isRequested() bool { return *j != JobAudit{} }

// recordKey returns the key that the transaction changes, or "" if the transaction does not have the shape that the action
// requires. The event names this key, so a client cannot add events about jobs that it may not change.
func (j *JobAudit) recordKey(t *store.Txn) string {
	if len(t.Success) != 1 || len(t.Failure) != 0 {
		return ""
	}
	switch op := t.Success[0]; {
	case op.Put != nil && !op.Put.Numbered && (j.Action == ActionPause || j.Action == ActionResume):
		return op.Put.Key
	case op.Delete != nil && op.Delete.End == "" && j.Action == ActionRemove:
		return op.Delete.Key
	}
	return ""
}

func (j *JobAudit) check(t *store.Txn) error {
	if !j.isRequested() {
		return nil
	}
	if !strings.HasPrefix(j.recordKey(t), rbac.Runs) {
		return fmt.Errorf(
			"job_audit: the transaction's only operation must put (action pause or resume) or delete (action remove) one key under %s",
			rbac.Runs)
	}
	return checkReason(j.Reason, j.By)
}

// recordJobChange adds the event that a successful transaction has requested, if any.
func (a *auditLog) recordJobChange(j *JobAudit, t *store.Txn) {
	if j.isRequested() {
		a.add(AuditEvent{Action: j.Action, Kind: rbac.Keys, Name: j.recordKey(t), Reason: j.Reason, By: j.By})
	}
}
