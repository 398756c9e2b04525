package invariants

import (
	"fmt"
	"hash/crc64"

	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
)

var sequenceReused = coverage.Register("sequence of another request refused")

// SequenceChecker checks that a request is rejected if its sequence number belongs to a different request. It must be the first
// checker, because the others skip such requests.
type SequenceChecker struct {
	first map[locks.ClaimID]requestSummary
}

// requestSummary describes the first request with a sequence number.
type requestSummary struct {
	sum      uint64
	compared bool // whether the state machine can distinguish the request from others
}

// NewSequenceChecker returns a checker for an empty log.
func NewSequenceChecker() *SequenceChecker {
	return &SequenceChecker{map[locks.ClaimID]requestSummary{}}
}

// Check implements [Checker].
func (c *SequenceChecker) Check(e *AppliedEntry) (err error) {
	for _, r := range e.Responses {
		q := RequestOf(r.Op)
		if q.Sequence == 0 {
			continue
		}
		r.reusesSequence, err = c.checkRequest(r.Op, q, r.Reply)
		if err != nil {
			return err
		}
		if r.reusesSequence {
			e.cover(sequenceReused)
		}
	}
	return nil
}

// checkRequest checks the reply to a request. other reports that the sequence number belongs to a different request.
func (c *SequenceChecker) checkRequest(op machine.Op, q machine.Request, p machine.Reply) (other bool, err error) {
	switch p.Code {
	case machine.SessionNotFound, machine.SequenceTooOld, machine.LimitReached:
		return false, nil // the request is not remembered
	}
	id := locks.ClaimID{Session: q.Session, Sequence: q.Sequence}
	if o, ok := op.(*machine.Acquire); ok { // a node that lags leaves out what its level does not have
		plain := *o
		op, plain.Cache, plain.Under, plain.Primary = &plain, false, nil, 0
	}
	if o, ok := op.(*machine.Txn); ok { // each node estimates the work by its own state
		plain := *o
		op, plain.Txn.ScanLimit, plain.Digest = &plain, 0, 0
	}
	sum := crc64.Checksum(machine.Command{Op: op}.Append(nil), crc)
	first, known := c.first[id]
	switch {
	case !known:
		// What was cancelled before it came was not known then.
		c.first[id] = requestSummary{sum, p.Code != machine.ClaimCancelled}
	case sum == first.sum:
	case first.compared && p.Code != machine.InvalidArgument:
		return true, fmt.Errorf("%T %v, whose sequence belongs to another request, was answered %+v", op, id, p)
	default:
		return true, nil
	}
	return false, nil
}
