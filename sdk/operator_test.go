package sdk

import (
	"context"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk/internal/rpc"
)

// operator sends an operator's requests through a client. The tests of this package cannot import package admin.
type operator struct{ adminConn }

func operatorOf(c *Client) operator { return operator{rpc.Of[adminConn](c)} }

func (o operator) Status(ctx context.Context) (*api.StatusResponse, error) {
	resp, err := o.Do(ctx, "status", "", &api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{}}}, true)
	return resp.GetStatus(), err
}

func (o operator) ShowSession(ctx context.Context, id SessionID) (*api.SessionInfo, error) {
	q := &api.ShowSessionRequest{Session: uint64(id)}
	resp, err := o.Do(ctx, "show session", id.String(), &api.Request{Op: &api.Request_ShowSession{ShowSession: q}}, true)
	return resp.GetShowSession().GetSession(), err
}

func (o operator) BreakLock(ctx context.Context, name string, token Token, reason string) error {
	q := &api.BreakLockRequest{Name: name, Token: uint64(token), Reason: reason}
	return o.intervene(ctx, &api.Request{Op: &api.Request_BreakLock{BreakLock: q}})
}

func (o operator) EndSession(ctx context.Context, id SessionID, reason string) error {
	q := &api.EndSessionRequest{Session: uint64(id), Reason: reason}
	return o.intervene(ctx, &api.Request{Op: &api.Request_EndSession{EndSession: q}})
}

func (o operator) ResignElection(ctx context.Context, name string, token Token, reason string) error {
	q := &api.ResignRequest{Name: name, Token: uint64(token), Reason: reason}
	return o.intervene(ctx, &api.Request{Op: &api.Request_Resign{Resign: q}})
}

func (o operator) intervene(ctx context.Context, req *api.Request) error {
	_, err := o.Do(ctx, "intervene", "", req, false)
	return err
}
