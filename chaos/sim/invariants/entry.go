package invariants

import (
	"cmp"
	"slices"

	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// The situations that this file counts.
var (
	openedWithClaim     = coverage.Register("session opened with its first claim")
	CommandReauthorized = coverage.Register("command judged again after a restriction")
)

// Checker checks one property.
type Checker interface {
	// Check is called once for each entry, in log order. It returns an error if the entry violates the property.
	Check(*AppliedEntry) error
}

// Command is a decoded command of a log entry.
type Command struct {
	Origin   uint64 // identifies the proposer; 0 if the command gets no reply
	Op       machine.Op
	Identity string // the sender's identity, if the command records it
}

// Response is a command with its reply.
type Response struct {
	Command
	Reply machine.Reply

	reusesSequence bool            // set by SequenceChecker: the sequence number belongs to a different request
	isRetry        bool            // set by RetryChecker: the request already has a final reply
	wasAccepted    bool            // set by FIFOChecker: an earlier copy of this Acquire was accepted
	aloneInQueue   bool            // set by FIFOChecker: no other claim is queued for the first lock of this Acquire
	waitingClaims  []locks.ClaimID // set by WaitChecker: the queued claims of the session that an OpenSession returned
	confirmsStop   bool            // set by LossChecker: this command confirms the stop of a former holder
	adoptsSession  bool            // set by AuthChecker: this OpenSession gave an existing session its first owner
}

// AppliedEntry describes a log entry that the state machine has just applied.
type AppliedEntry struct {
	Index    uint64
	Machine  *machine.Machine // the state after the entry
	Output   machine.Output
	Commands []Command
	// Responses are in log order. A session's first claim follows its OpenSession as a separate response. Commands that the
	// node must authorize and propose again are omitted.
	Responses  []*Response
	Grants     []*machine.ClaimState // from replies and events, in token order
	Situations []coverage.Situation  // the situations that the entry covered

	outdated           []Command        // the commands that Responses omits
	presenceChanges    []presenceChange // set by PresenceChecker
	lockRecords        []lockRecord     // set by HolderChecker
	capacityRejections [][]locks.Item   // set by FIFOChecker: the waiting claims that were rejected for their capacity
}

// NewAppliedEntry describes the entry with the given commands, which m has applied with the output out.
func NewAppliedEntry(index uint64, m *machine.Machine, commands []Command, out machine.Output) *AppliedEntry {
	e := &AppliedEntry{Index: index, Machine: m, Output: out, Commands: commands}
	results := out.Results
	for _, c := range commands {
		if c.Origin == 0 || len(results) == 0 {
			continue
		}
		reply := results[0].Reply
		results = results[1:]
		e.addResponse(c, reply)
		if o, ok := c.Op.(*machine.OpenSession); ok && reply.FirstClaim != nil {
			e.cover(openedWithClaim)
			c.Op = o.FirstClaimOf(reply.Session)
			e.addResponse(c, *reply.FirstClaim)
		}
	}
	for _, event := range out.Events {
		if event.Kind == machine.ClaimGranted {
			e.Grants = append(e.Grants, event.Reply.Claim)
		}
	}
	// Replies and events are separate lists, so only the tokens show the order of all grants.
	slices.SortFunc(e.Grants, func(a, b *machine.ClaimState) int { return cmp.Compare(a.Token, b.Token) })
	return e
}

func (e *AppliedEntry) addResponse(c Command, reply machine.Reply) {
	if reply.Code == machine.Outdated {
		e.cover(CommandReauthorized)
		e.outdated = append(e.outdated, c)
		return
	}
	e.Responses = append(e.Responses, &Response{Command: c, Reply: reply})
	if reply.Claim != nil && reply.Claim.Granted {
		e.Grants = append(e.Grants, reply.Claim)
	}
}

// cover records that the entry covered a situation.
func (e *AppliedEntry) cover(s coverage.Situation) { e.Situations = append(e.Situations, s) }

// ReportsDeath reports whether a command of the entry has ended a session because its processes had died.
func (e *AppliedEntry) ReportsDeath(id sessions.ID) bool {
	return slices.ContainsFunc(e.Responses, func(r *Response) bool {
		o, ok := r.Op.(*machine.EndSession)
		return ok && o.Session == id && o.DeadNonce != sessions.Nonce{} && r.succeeded() && !r.Reply.WithoutSession
	})
}

// isGrantOfWaiter reports whether one of the entry's grants went to a claim that had been queued.
func (e *AppliedEntry) isGrantOfWaiter(g *machine.ClaimState) bool {
	return slices.ContainsFunc(e.Output.Events, func(x machine.Event) bool { return x.Reply != nil && x.Reply.Claim == g })
}

// validResponses yields the responses to all requests that do not reuse the sequence number of a different request.
func (e *AppliedEntry) validResponses(yield func(*Response) bool) {
	for _, r := range e.Responses {
		if !r.reusesSequence && !yield(r) {
			return
		}
	}
}

// succeeded reports whether the reply has the code OK.
func (r *Response) succeeded() bool { return r.Reply.Code == machine.OK }

// requestID returns the session and sequence number of the command. For a claim, that is the claim's ID.
func (r *Response) requestID() locks.ClaimID {
	q := RequestOf(r.Op)
	return locks.ClaimID{Session: q.Session, Sequence: q.Sequence}
}

// isSessionRequest reports whether the command is a numbered request of a session, whose reply the state machine caches.
func (r *Response) isSessionRequest() bool {
	switch r.Op.(type) {
	case *machine.Acquire, *machine.Campaign, *machine.Release, *machine.Cancel, *machine.Proclaim:
		return true
	case *machine.Resign, *machine.Transfer, *machine.Txn:
		return RequestOf(r.Op).Session != 0
	}
	return false
}

// RequestOf returns the session and sequence number of a command, or the zero Request if the command has none.
func RequestOf(op machine.Op) machine.Request {
	switch o := op.(type) {
	case *machine.Acquire:
		return o.Request
	case *machine.Release:
		return o.Request
	case *machine.Cancel:
		return o.Request
	case *machine.Campaign:
		return o.Request
	case *machine.Proclaim:
		return o.Request
	case *machine.Resign:
		return o.Request
	case *machine.Transfer:
		return o.Request
	case *machine.Txn:
		return o.Request
	}
	return machine.Request{}
}
