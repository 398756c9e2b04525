package sdk

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/rights/accesstoken"
)

// Cell is a cell of the cluster as its nodes report it. The methods about cells are for a client of the cell "default", which lists
// the others. A client uses another cell by [Config.Cell].
type Cell struct {
	Name   string `json:"name"`
	Leader string `json:"leader"` // empty: none
	// Nodes are those that it is to run on, and Leaving those that it is about to leave.
	Nodes   []string `json:"nodes"`
	Leaving []string `json:"leaving,omitempty"`
	// Endpoints are the client addresses of the nodes that serve it.
	Endpoints []string `json:"endpoints"`
	// Follows: its nodes are the voters of "default", whichever these are.
	Follows bool `json:"follows"`
	// Settled: it has a leader, and exactly its Nodes vote in it.
	Settled    bool       `json:"settled"`
	Sessions   uint64     `json:"sessions"`
	Locks      uint64     `json:"locks"`
	StateBytes uint64     `json:"state_bytes"`
	QuotaBytes uint64     `json:"quota_bytes"`
	Rights     RightsMode `json:"rights"`
	// Problem says what is wrong, and what to do; empty: nothing.
	Problem string    `json:"problem"`
	Created time.Time `json:"created,omitzero"`
	// AdminPending: it does not accept the access token of the last AdministerCell yet.
	AdminPending bool `json:"admin_pending,omitempty"`
}

// CellConfig describes a new cell. Its zero value is a good one while rights are off.
type CellConfig struct {
	// Settings that are 0 are 256 MiB for the quota, and those of "default" for the history.
	Settings
	// On names its nodes. Without any, it runs on the voters of "default", now and later. If the cluster has nodes without a vote, it
	// runs on the three nodes with the fewest cells.
	On []string
	// Administrator is an access token from [NewCredential], which the identity admin of the new cell gets. It is needed unless rights are
	// off in "default". The cell begins in the same mode.
	Administrator string
	// Backup is the state that it begins with, as a node has answered PUT /snapshot; nil: it begins empty.
	Backup *api.CellBackup
	// Force: also if the quotas of the cells on a node exceed its memory limit.
	Force bool
}

// CellMove says where a cell is to run: on the nodes of On, or on To instead of From. With neither, it runs on the voters of "default".
type CellMove struct {
	On []string
	// An empty To is the node with the fewest cells. If it is From, that node gets a new copy, as it needs after damage.
	From, To string
	// Force is as in [CellConfig].
	Force bool
}

// Cells lists the cells, "default" first and the others by name.
func (c *Client) Cells(ctx context.Context) ([]Cell, error) {
	resp, err := c.calls.do(ctx, "list cells", "", &api.Request{Op: &api.Request_ListCells{ListCells: &api.ListCellsRequest{Cell: c.cfg.Cell}}}, repeatable)
	if err != nil {
		return nil, err
	}
	var list []Cell
	for _, x := range resp.GetListCells().GetCells() {
		cell := Cell{
			Name: x.GetName(), Leader: x.GetLeader(), Nodes: append([]string{}, x.GetNodes()...), Leaving: x.GetLeaving(), Endpoints: append([]string{}, x.GetEndpoints()...),
			Follows: x.GetFollows(), Settled: x.GetSettled(), Sessions: x.GetSessions(), Locks: x.GetLocks(), StateBytes: x.GetStateBytes(), QuotaBytes: x.GetQuotaBytes(),
			Rights: rightsModeOf(x.GetRights()), Problem: x.GetProblem(), AdminPending: x.GetAdminPending(),
		}
		if ms := x.GetCreatedUnixMs(); ms != 0 {
			cell.Created = time.UnixMilli(ms)
		}
		list = append(list, cell)
	}
	return list, nil
}

// CreateCell adds a cell. Clients can dial it at once, and it has a leader a moment later. If the name was used before, its tokens are
// larger than all of that time. ErrCellRefused: it exists, or does not fit on its nodes.
func (c *Client) CreateCell(ctx context.Context, name string, cfg CellConfig) error {
	const op = "create cell"
	if cfg.HistoryAge < 0 {
		return invalid(op, name, "history age %v: 0 or more is allowed", cfg.HistoryAge)
	}
	q := &api.ChangeCellRequest{
		Change: api.CellChange_CREATE_CELL, On: cfg.On, Backup: cfg.Backup, Force: cfg.Force, Nonce: rand.Uint64() | 1,
		QuotaBytes: cfg.QuotaBytes, HistoryAgeMs: uint64(cfg.HistoryAge.Milliseconds()), HistoryRevisions: cfg.HistoryRevisions,
	}
	if cfg.Administrator != "" {
		if err := administrator(q, op, name, cfg.Administrator); err != nil {
			return err
		}
	}
	return c.changeCell(ctx, op, name, q)
}

// DeleteCell ends a cell for good, and has its data removed. Without force, ErrCellRefused says that it has sessions or no leader.
// With force, holders of its locks may work on until their TTL is over. After ErrUnknownOutcome, [Client.Cells] shows whether it is
// gone: Created tells it from a later cell of its name.
func (c *Client) DeleteCell(ctx context.Context, name string, force bool) error {
	return c.changeCell(ctx, "delete cell", name, &api.ChangeCellRequest{Change: api.CellChange_DELETE_CELL, Force: force})
}

// MoveCell gives a cell other nodes. It serves meanwhile, and the move is complete when [Client.Cells] shows it as Settled.
// After ErrUnknownOutcome, that shows its Nodes, too.
func (c *Client) MoveCell(ctx context.Context, name string, to CellMove) error {
	return c.changeCell(ctx, "move cell", name, &api.ChangeCellRequest{Change: api.CellChange_MOVE_CELL, On: to.On, From: to.From, To: to.To, Force: to.Force})
}

// AdministerCell gives all rights in a cell to its identity admin, with an access token from [NewCredential] in place of its earlier ones.
// The cell accepts it once [Client.Cells] shows no AdminPending. After ErrUnknownOutcome, its earlier tokens may have ended.
func (c *Client) AdministerCell(ctx context.Context, name, token string) error {
	const op = "administer cell"
	q := &api.ChangeCellRequest{Change: api.CellChange_ADMINISTER_CELL}
	if err := administrator(q, op, name, token); err != nil {
		return err
	}
	return c.changeCell(ctx, op, name, q)
}

// administrator puts the id and the hash of an access token into a request.
func administrator(q *api.ChangeCellRequest, op, name, secret string) error {
	token, err := accesstoken.Parse(secret)
	if err != nil {
		return invalid(op, name, "administrator: %v", err)
	}
	hash := token.Hash()
	q.Administrator = &api.RightsCredential{Id: token.ID(), Hash: hash[:]}
	return nil
}

// changeCell repeats a creation alone, which the cluster knows by its nonce. Any other change could reach a later cell of the name, or
// undo what another client has done since.
func (c *Client) changeCell(ctx context.Context, op, name string, q *api.ChangeCellRequest) error {
	q.Cell, q.Name = c.cfg.Cell, name
	k := once
	if q.GetChange() == api.CellChange_CREATE_CELL {
		k = repeatable
	}
	_, err := c.calls.do(ctx, op, name, &api.Request{Op: &api.Request_ChangeCell{ChangeCell: q}}, k)
	return err
}
