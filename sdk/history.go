package sdk

import (
	"cmp"
	"context"
	"slices"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/pagetimer"
)

const (
	// defaultHistoryLimit is the number of tenures that the limit 0 stands for. historyPageSize is the most that a node returns at once.
	defaultHistoryLimit = 1000
	historyPageSize     = 10_000
	// minCutHistoryBytes is a lower limit on the size of a response from which a node has left out tenures because of their size.
	minCutHistoryBytes = 1 << 20
)

// LockHistory returns the most recent holders of a lock, oldest first. It returns at most limit entries, or 1000 if
// limit is 0, and sets More if there are older holders. Pass math.MaxInt for all recorded holders.
func (c *Client) LockHistory(ctx context.Context, name string, limit int) (History, error) {
	const op = "lock history"
	if err := checkLockName(op, name); err != nil {
		return History{}, err
	}
	h, err := readHistory(ctx, op, name, limit, func(size uint32, page string) (historyResponse[*api.LockTenure], error) {
		q := &api.LockHistoryRequest{Cell: c.cfg.Cell, Name: name, Limit: size, Page: page}
		resp, err := c.calls.do(ctx, op, name, &api.Request{Op: &api.Request_LockHistory{LockHistory: q}}, idempotent)
		return resp.GetLockHistory(), err
	})
	if err != nil {
		return History{}, err
	}
	return History{Tenures: mapSlice(h.tenures, tenureOf), More: h.more, CompactedRevision: h.compacted, Revision: h.revision}, nil
}

// ElectionHistory returns the most recent leaders of an election, oldest first. The limit works as for [Client.LockHistory].
func (c *Client) ElectionHistory(ctx context.Context, name string, limit int) (LeaderHistory, error) {
	const op = "election history"
	if err := checkElectionName(op, name); err != nil {
		return LeaderHistory{}, err
	}
	h, err := readHistory(ctx, op, name, limit, func(size uint32, page string) (historyResponse[*api.LeaderTenure], error) {
		q := &api.ElectionHistoryRequest{Cell: c.cfg.Cell, Name: name, Limit: size, Page: page}
		resp, err := c.calls.do(ctx, op, name, &api.Request{Op: &api.Request_ElectionHistory{ElectionHistory: q}}, idempotent)
		return resp.GetElectionHistory(), err
	})
	if err != nil {
		return LeaderHistory{}, err
	}
	tenures := mapSlice(h.tenures, leaderTenureOf)
	return LeaderHistory{Tenures: tenures, More: h.more, CompactedRevision: h.compacted, Revision: h.revision}, nil
}

// historyResponse is one page of the history of a lock or election.
type historyResponse[T any] interface {
	GetTenures() []T
	GetCompactedRevision() uint64
	GetRevision() uint64
	GetNextPage() string
	GetComplete() bool
	SizeVT() int
}

// joinedHistory is the content of several pages.
type joinedHistory[T any] struct {
	tenures   []T // oldest first
	more      bool
	compacted uint64 // as of the last page, because compaction may advance meanwhile
	revision  uint64 // as of the first page, which has the newest tenures
}

// readHistory fetches pages until it has limit tenures, or the history ends.
func readHistory[T any](
	ctx context.Context, op, name string, limit int, fetch func(size uint32, page string) (historyResponse[T], error),
) (h joinedHistory[T], err error) {
	if limit < 0 {
		return h, invalidArgument(op, name, "invalid limit %d: must not be negative", limit)
	}
	var pages [][]T
	left, page := cmp.Or(limit, defaultHistoryLimit), ""
	for {
		size := min(left, historyPageSize)
		r, err := fetch(uint32(size), page)
		if err != nil {
			return h, err
		}
		pagetimer.Reset(ctx)
		tenures := r.GetTenures()
		pages, left = append(pages, tenures), left-len(tenures)
		h.more, h.compacted, h.revision = !r.GetComplete(), r.GetCompactedRevision(), cmp.Or(h.revision, r.GetRevision())
		if h.more && r.GetNextPage() == "" { // a node of the previous release, which returns the first page for every request
			h.more = len(tenures) >= size || r.SizeVT() >= minCutHistoryBytes
			if page != "" || (h.more && left > 0) {
				return h, &Error{Op: op, Name: name, Code: CodeNotEnabled, Definite: true,
					Message: "this node's version cannot return so long a history: upgrade the node, or set a lower limit"}
			}
		}
		if !h.more || left <= 0 || len(tenures) == 0 {
			slices.Reverse(pages)
			h.tenures = slices.Concat(pages...)
			return h, nil
		}
		page = r.GetNextPage()
	}
}
