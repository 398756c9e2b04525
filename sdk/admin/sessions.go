package admin

import (
	"context"
	"iter"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/internal/convert"
	"github.com/conch-lock/conch/sdk/internal/paging"
)

// SessionPages yields the sessions that the identity owner opened, or all sessions if owner is empty, in ID order. Its pages work
// like those of [sdk.Client.LockPages]. Every identity may list its own sessions.
func (c *Client) SessionPages(ctx context.Context, owner string) iter.Seq2[[]SessionInfo, error] {
	return paging.Prefetch(ctx, func(ctx context.Context, before []SessionInfo) ([]SessionInfo, bool, error) {
		q := &api.ListSessionsRequest{Cell: c.cfg.Cell, Limit: paging.Size, Owner: owner}
		if len(before) > 0 {
			q.After = uint64(before[len(before)-1].ID)
		}
		resp, err := c.conn.Do(ctx, "list sessions", "", &api.Request{Op: &api.Request_ListSessions{ListSessions: q}}, idempotent)
		page := resp.GetListSessions()
		return convert.Slice(page.GetSessions(), sessionInfoOf), page.GetMore() && len(page.GetSessions()) > 0, err
	})
}

// ShowSession returns one session. It returns ErrSessionNotFound if the session has ended or never existed.
func (c *Client) ShowSession(ctx context.Context, id sdk.SessionID) (SessionInfo, error) {
	resp, err := c.conn.Do(ctx, "show session", id.String(), &api.Request{
		Op: &api.Request_ShowSession{ShowSession: &api.ShowSessionRequest{
			Cell: c.cfg.Cell, Session: uint64(id),
		}},
	}, idempotent)
	if err != nil {
		return SessionInfo{}, err
	}
	return sessionInfoOf(resp.GetShowSession().GetSession()), nil
}

// SessionInfo describes a session.
type SessionInfo struct {
	ID sdk.SessionID `json:"id"`
	// TTLMillis and RemainingMillis are in milliseconds. RemainingMillis is the cluster's count; the session's client
	// gives up earlier.
	TTLMillis       int64             `json:"ttl_ms"`
	RemainingMillis int64             `json:"remaining_ms"`
	Labels          map[string]string `json:"labels"`
	// Locks, Elections and Keys list at most 1000 names each. The counts are complete.
	Locks           []string `json:"locks"`
	LockCount       int      `json:"lock_count"`
	Elections       []string `json:"elections"`
	ElectionCount   int      `json:"election_count"`
	Keys            []string `json:"keys"`
	KeyCount        int      `json:"key_count"`
	CreatedRevision uint64   `json:"created_revision"`
	Owner           string   `json:"owner,omitempty"` // identity that opened the session; empty if authentication was disabled
	// DisconnectedMillis is as in [sdk.Holder]. A session that held and awaited nothing when its connection closed counts as connected.
	DisconnectedMillis int64 `json:"disconnected_ms,omitempty"`
}

func sessionInfoOf(s *api.SessionInfo) SessionInfo {
	out := SessionInfo{
		ID: sdk.SessionID(s.GetId()), TTLMillis: int64(s.GetTtlMs()), RemainingMillis: int64(s.GetRemainingMs()),
		Labels: convert.Labels(s.GetLabels()),
		Locks:  append([]string{}, s.GetLocks()...), Elections: append([]string{}, s.GetElections()...),
		Keys: make([]string, 0, len(s.GetKeys())), LockCount: int(s.GetLockCount()), KeyCount: int(s.GetKeyCount()),
		CreatedRevision: s.GetCreatedRevision(), Owner: s.GetOwner(), DisconnectedMillis: int64(s.GetDisconnectedMs()),
	}
	for _, k := range s.GetKeys() {
		out.Keys = append(out.Keys, string(k))
	}
	out.LockCount = max(out.LockCount, len(out.Locks))
	out.ElectionCount = max(int(s.GetElectionCount()), len(out.Elections))
	out.KeyCount = max(out.KeyCount, len(out.Keys))
	return out
}
