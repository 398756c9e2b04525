package sdk

import (
	"context"

	"github.com/conch-lock/conch/api"
)

// This file has the calls with which an operator takes a lock or a leadership away from its holder.

// Intervention holds the options of a call that takes a lock or a leadership away from its holder. The holder is told at once, and
// becomes a [StoppingHolder].
type Intervention struct {
	// Reason is shown to the holder, and recorded in the history.
	Reason string
	// Force skips the wait for the holder's confirmation or deadline, so that only the lock delay of its request remains. It also
	// applies to a holder that is stopping already. Set it only if the holder is down: otherwise two holders may work at once.
	Force bool
}

// BreakLock takes a lock away from the holder with the given fencing token, in any session. The lock passes on when the holder has
// stopped; see [StoppingHolder]. If the last holder has already ended, its token ends the remaining [AtLeast] time.
//
// It returns ErrTokenMismatch if the token is not current, and ErrUnknownOutcome if the connection broke. In that
// case, call ShowLock to see whether the lock was broken.
func (c *Client) BreakLock(ctx context.Context, name string, token Token, reason string) error {
	_, err := c.BreakLockWithResult(ctx, name, token, Intervention{Reason: reason})
	return err
}

// ForceBreakLock is like [Client.BreakLock] with [Intervention.Force]. It also ends the wait after a restore or recovery, on all
// locks that the token held. Call it only if the holder has stopped.
func (c *Client) ForceBreakLock(ctx context.Context, name string, token Token, reason string) error {
	_, err := c.BreakLockWithResult(ctx, name, token, Intervention{Reason: reason, Force: true})
	return err
}

// BreakLockWithResult is like [Client.BreakLock] or [Client.ForceBreakLock], and also returns the former holder if it keeps its
// place.
func (c *Client) BreakLockWithResult(ctx context.Context, name string, token Token, how Intervention) (*StoppingHolder, error) {
	op := "break lock"
	request := &api.BreakLockRequest{Cell: c.cfg.Cell, Name: name, Token: uint64(token), Reason: how.Reason, By: c.cfg.Operator}
	if how.Force {
		op = "force break lock"
		request.Token, request.ForceToken = 0, uint64(token)
	}
	if err := checkLockName(op, name); err != nil {
		return nil, err
	}
	if err := checkReason(op, how.Reason); err != nil {
		return nil, err
	}
	if how.Force && token == 0 {
		return nil, invalidArgument(op, name, "the token is missing: it must not be 0")
	}
	resp, err := c.calls.do(ctx, op, name, &api.Request{Op: &api.Request_BreakLock{BreakLock: request}}, nonIdempotent)
	return stoppingHolderOf(resp.GetBreakLock().GetStopping()), err
}

// EndSession ends a session of any client. This cancels the session's waiting requests and deletes its keys. Its locks and
// leaderships pass on when their holder has stopped; see [StoppingHolder]. After ErrUnknownOutcome (the connection broke), call
// ShowSession to see whether the session has ended.
func (c *Client) EndSession(ctx context.Context, id SessionID, reason string) error {
	_, err := c.EndSessionWithResult(ctx, id, Intervention{Reason: reason})
	return err
}

// EndSessionWithResult is like [Client.EndSession], and can force the end. It returns the session's former holder that keeps its
// place longest, or nil.
func (c *Client) EndSessionWithResult(ctx context.Context, id SessionID, how Intervention) (*StoppingHolder, error) {
	if err := checkReason("end session", how.Reason); err != nil {
		return nil, err
	}
	resp, err := c.calls.do(ctx, "end session", id.String(), &api.Request{Op: &api.Request_EndSession{EndSession: &api.EndSessionRequest{
		Cell: c.cfg.Cell, Session: uint64(id), Reason: how.Reason, By: c.cfg.Operator, Force: how.Force,
	}}}, nonIdempotent)
	return stoppingHolderOf(resp.GetEndSession().GetStopping()), err
}

// ResignElection ends the leadership with the given fencing token. The leader gets ErrBroken with the reason, and the next leader is
// elected when it has stopped; see [StoppingHolder]. If that leader has already ended, the call ends its remaining [AtLeast] time.
// ErrTokenMismatch and ErrUnknownOutcome mean the same as for ProclaimAs.
func (c *Client) ResignElection(ctx context.Context, name string, token Token, reason string) error {
	_, err := c.ResignElectionWithResult(ctx, name, token, Intervention{Reason: reason})
	return err
}

// ResignElectionWithResult is like [Client.ResignElection], and can force the resignation. It returns the former leader if it keeps
// its place.
func (c *Client) ResignElectionWithResult(ctx context.Context, name string, token Token, how Intervention) (*StoppingHolder, error) {
	return c.resign(ctx, name, 0, token, how)
}

// resign resigns on behalf of the leader's session, or as an operator if session is 0.
func (c *Client) resign(ctx context.Context, name string, session SessionID, token Token, how Intervention) (*StoppingHolder, error) {
	if err := checkElectionName("resign", name); err != nil {
		return nil, err
	}
	if err := checkReason("resign", how.Reason); err != nil {
		return nil, err
	}
	resp, err := c.calls.do(ctx, "resign", name, &api.Request{Op: &api.Request_Resign{Resign: &api.ResignRequest{
		Cell: c.cfg.Cell, Session: uint64(session), Name: name, Token: uint64(token), Reason: how.Reason, By: c.cfg.Operator,
		Force: how.Force,
	}}}, nonIdempotent)
	return stoppingHolderOf(resp.GetResign().GetStopping()), err
}

// TransferElection transfers the leadership with the given fencing token to the waiting candidate of session to. The old leader is
// notified with the reason. While the old leader keeps its place ([StoppingHolder]), the returned token is 0, and the candidate is
// elected later if it is still waiting. Otherwise the token is the new leader's.
//
// It returns ErrNotFound, and changes nothing, if there is no such candidate. ErrTokenMismatch and
// ErrUnknownOutcome mean the same as for ProclaimAs.
func (c *Client) TransferElection(ctx context.Context, name string, token Token, to SessionID, reason string) (Token, error) {
	result, err := c.TransferElectionWithResult(ctx, name, token, to, reason)
	return result.Token, err
}

// ElectionTransfer is the result of [Client.TransferElectionWithResult].
type ElectionTransfer struct {
	// Token is the new leader's fencing token, or 0 if the candidate is not elected yet.
	Token Token
	// Stopping is the old leader if it keeps its place, and otherwise nil.
	Stopping *StoppingHolder
}

// TransferElectionWithResult is like [Client.TransferElection], and also returns the old leader if it keeps its place.
func (c *Client) TransferElectionWithResult(
	ctx context.Context, name string, token Token, to SessionID, reason string,
) (ElectionTransfer, error) {
	if err := checkElectionName("transfer", name); err != nil {
		return ElectionTransfer{}, err
	}
	if err := checkReason("transfer", reason); err != nil {
		return ElectionTransfer{}, err
	}
	if to == 0 {
		return ElectionTransfer{}, invalidArgument("transfer", name, "the candidate is missing: its session ID must not be 0")
	}
	resp, err := c.calls.do(ctx, "transfer", name, &api.Request{Op: &api.Request_Transfer{Transfer: &api.TransferRequest{
		Cell: c.cfg.Cell, Name: name, Token: uint64(token), To: uint64(to), Reason: reason, By: c.cfg.Operator,
	}}}, nonIdempotent)
	r := resp.GetTransfer()
	return ElectionTransfer{Token: Token(r.GetToken()), Stopping: stoppingHolderOf(r.GetStopping())}, err
}
