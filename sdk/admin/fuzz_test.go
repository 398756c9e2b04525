package admin

import (
	"context"
	"testing"

	"github.com/conch-lock/conch/api"
)

// FuzzResponse gives an arbitrary response to the calls that decode one. No call may panic.
func FuzzResponse(f *testing.F) {
	for _, r := range []*api.Response{
		{},
		{Result: &api.Response_LockHistory{LockHistory: &api.LockHistoryResponse{Tenures: []*api.LockTenure{{}}, NextPage: "1"}}},
		{Result: &api.Response_ElectionHistory{ElectionHistory: &api.ElectionHistoryResponse{Tenures: []*api.LeaderTenure{{}}}}},
		{Result: &api.Response_ListSessions{ListSessions: &api.ListSessionsResponse{Sessions: []*api.SessionInfo{{}}, More: true}}},
		{Result: &api.Response_Status{Status: &api.StatusResponse{Nodes: []*api.NodeStatus{{}}}}},
		{Result: &api.Response_Hash{Hash: &api.HashResponse{Nodes: []*api.NodeHash{{}}}}},
	} {
		b, err := r.MarshalVT()
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		r := new(api.Response)
		if r.UnmarshalVT(data) != nil {
			return
		}
		c := &Client{conn: conn{Do: func(context.Context, string, string, *api.Request, bool) (*api.Response, error) { return r, nil }}}
		ctx := t.Context()
		_, _ = c.LockHistory(ctx, "a", 10)
		_, _ = c.ElectionHistory(ctx, "e", 10)
		_, _ = c.Inspect(ctx)
		_, _ = c.Hash(ctx)
		_, _ = c.Cells(ctx)
		_, _ = c.TransferLeader(ctx, "")
		for range c.SessionPages(ctx, "") {
			break
		}
	})
}
