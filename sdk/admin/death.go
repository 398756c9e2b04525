package admin

import (
	"context"
	"errors"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk"
)

const nonceBytes = 16

// Death names a session whose processes have all exited. Only a process that has seen them exit may report it, as the guard of conch lock
// and conch supervise do. The report of a process that is merely unreachable lets two holders overlap.
type Death struct {
	Session sdk.SessionID
	Nonce   []byte // tells the session from one with the same ID in another cell or cluster

	// Token is the grant whose lock delay ends too, or 0. The grant is for the lock or the election that is not empty.
	Token          sdk.Token `json:",omitzero"`
	Lock, Election string    `json:",omitzero"`
}

// DeathOf returns what another process must report if the process with the session s dies.
func (c *Client) DeathOf(s *sdk.Session) Death {
	return Death{Session: s.ID(), Nonce: c.conn.NonceOf(s)}
}

// ReportDeath ends a session of the caller's identity as if it had expired, without the wait. It returns ErrSessionNotFound if the session
// has ended or has another nonce, and ErrNotEnabled below feature level 8.
func (c *Client) ReportDeath(ctx context.Context, d Death) error {
	cell, session := c.cfg.Cell, uint64(d.Session)
	_, err := c.conn.Do(ctx, "end session", d.Session.String(), &api.Request{
		Op: &api.Request_ReportDeath{ReportDeath: &api.ReportDeathRequest{Cell: cell, Session: session, Nonce: d.Nonce}},
	}, idempotent)
	if errors.Is(err, sdk.ErrInvalid) && len(d.Nonce) == nonceBytes { // The node does not know the request.
		return sdk.ErrNotEnabled
	}
	if err != nil || d.Token == 0 { // While the session lives, the next request would count as a normal release.
		return err
	}
	confirmation := &api.Request{Op: &api.Request_Release{Release: &api.ReleaseRequest{
		Cell: cell, Session: session, Sequence: 1, Name: d.Lock, Token: uint64(d.Token), Ended: true,
	}}}
	if d.Election != "" {
		confirmation.Op = &api.Request_Resign{Resign: &api.ResignRequest{
			Cell: cell, Session: session, Sequence: 1, Name: d.Election, Token: uint64(d.Token), Ended: true,
		}}
	}
	_, err = c.conn.Do(ctx, "end delay", d.Lock+d.Election, confirmation, idempotent)
	return err
}
