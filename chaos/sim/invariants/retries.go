package invariants

import (
	"fmt"
	"hash/crc64"

	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
)

var retriedElsewhere = coverage.Register("repetition answered from memory through another node")

// RetryChecker checks that a retried request gets the same reply through every node, and that no value is put twice.
type RetryChecker struct {
	replies map[locks.ClaimID]replySummary
	values  map[string]bool // all values that were put; clients never repeat a value
}

// replySummary is the part of a reply that must be the same for every retry.
type replySummary struct {
	origin uint64
	code   machine.Code
	token  locks.Token
	at     uint64 // revision
	sum    uint64 // of a transaction's results
}

// NewRetryChecker returns a checker for an empty log.
func NewRetryChecker() *RetryChecker {
	return &RetryChecker{replies: map[locks.ClaimID]replySummary{}, values: map[string]bool{}}
}

// Check implements [Checker].
func (c *RetryChecker) Check(e *AppliedEntry) error {
	for r := range e.validResponses {
		if !r.isSessionRequest() {
			continue
		}
		_, r.isRetry = c.replies[r.requestID()]
		_, isAcquire := r.Op.(*machine.Acquire)
		_, isCampaign := r.Op.(*machine.Campaign)
		again, err := c.checkReply(r.requestID(), r.Origin, isAcquire || isCampaign, r.Reply)
		if err != nil {
			return err
		}
		if again {
			e.cover(retriedElsewhere)
		}
	}
	for i := range e.Output.Changes {
		change := &e.Output.Changes[i]
		if change.Space != store.Keys || change.Deleted {
			continue
		}
		rec := change.Record
		if c.values[rec.Value] {
			return fmt.Errorf("the value %q of key %q was put twice, the second time at revision %d", rec.Value, rec.Key, change.Revision())
		}
		c.values[rec.Value] = true
	}
	return nil
}

// checkReply compares a reply with earlier replies to the same request. again reports that another node has already replied to the
// request.
func (c *RetryChecker) checkReply(id locks.ClaimID, origin uint64, claim bool, p machine.Reply) (again bool, err error) {
	a := replySummary{origin: origin, code: p.Code, token: p.Token, at: p.Revision, sum: txnChecksum(p.Txn)}
	switch p.Code {
	case machine.SessionNotFound, machine.SequenceTooOld, machine.LimitReached:
		return false, nil // the request is not remembered
	}
	if p.Claim != nil {
		if !p.Claim.Granted {
			return false, nil // its answer is yet to come
		}
		a.token, a.at = p.Claim.Token, p.Claim.Revision
	}
	old, known := c.replies[id]
	if !known {
		c.replies[id] = a
		return false, nil
	}
	same := old.code == a.code && old.token == a.token && old.at == a.at && old.sum == a.sum
	if claim && old.code == machine.OK && a.code != machine.OK {
		c.replies[id] = a // the claim has ended meanwhile
		return true, nil
	}
	if !same {
		return true, fmt.Errorf("request %v was answered %+v and then %+v", id, old, a)
	}
	return old.origin != origin, nil
}

var crc = crc64.MakeTable(crc64.ISO)

// txnChecksum returns a checksum of a transaction's result.
func txnChecksum(t *store.TxnResult) uint64 {
	if t == nil {
		return 0
	}
	b := fmt.Appendf(nil, "%v", t.Succeeded)
	for _, x := range t.Results {
		switch {
		case x.Range != nil:
			b = fmt.Appendf(b, "%d %+v", x.Range.Count, x.Range.Records)
		case x.Put != nil:
			b = fmt.Appendf(b, "%+v", x.Put.Prev)
		case x.Delete != nil:
			b = fmt.Appendf(b, "%d %+v", x.Delete.Deleted, x.Delete.Prevs)
		}
	}
	return crc64.Checksum(b, crc)
}
