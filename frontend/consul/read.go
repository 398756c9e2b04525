package consul

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend"
)

// The default and maximum wait of a blocking query.
const (
	defaultWait = 5 * time.Minute
	maxWait     = 10 * time.Minute
)

// cellKey returns the key in the cell for the request's path.
func (c *httpCall) cellKey() string { return keyPrefix + c.request.PathValue("key") }

func missingKey() *api.Error { return frontend.Invalid("Missing key name") }

// blockingQueryParams parses the index and wait parameters of a blocking query. An index of 0 means that the read does not
// block.
func (c *httpCall) blockingQueryParams() (index uint64, wait time.Duration, e *api.Error) {
	if c.query.Get("index") != "" {
		index, e = c.uintParam("index")
	}
	if text := c.query.Get("wait"); text != "" {
		var err error
		wait, err = time.ParseDuration(text)
		if err != nil {
			return 0, 0, frontend.Invalid("Invalid wait time %.32q: must be a duration such as 10s", text)
		}
	}
	if wait <= 0 {
		wait = defaultWait
	}
	return index, min(wait, maxWait), e
}

// handleKVGet serves GET /v1/kv. With an index parameter, it first waits for a change after that revision.
func (c *httpCall) handleKVGet(ctx context.Context) (any, *api.Error) {
	index, wait, e := c.blockingQueryParams()
	if e != nil {
		return nil, e
	}
	read, end := c.readKey, ""
	switch {
	case c.query.Has("keys"):
		read, end = c.readKeyNames, frontend.PrefixEnd(c.cellKey())
	case c.query.Has("recurse"):
		read, end = c.readRecursive, frontend.PrefixEnd(c.cellKey())
	case c.cellKey() == keyPrefix:
		return nil, missingKey()
	}
	if index == 0 {
		return c.withIndex(read(ctx))
	}
	// An existing key's index shows whether it has changed. Deletions can only be found in the history.
	from := index + 1
	if end == "" {
		x, revision, e := c.readEntry(ctx, c.cellKey())
		if e != nil {
			return nil, e
		}
		if x.exists() && index <= max(revision, x.ModifyIndex) {
			from = revision + 1
			if x.changedAfter(index) {
				wait = 0
			}
		}
	}
	changed := true
	if wait > 0 {
		waiting, cancel := c.server.lifecycle.UntilStopping(ctx)
		defer cancel()
		// Shutdown ends the wait like a timeout, so that the client repeats its query.
		changed, e = c.waitForChange(waiting, c.cellKey(), end, from, wait)
		if e != nil && c.server.lifecycle.Stopping().Err() == nil {
			return nil, e
		}
	}
	resp, revision, e := read(ctx)
	if _, absent := resp.(notFoundResponse); !changed && (absent || end != "") {
		revision = index // keep the client's index, so that its next query finds any change made since the wait ended
	}
	return c.withIndex(resp, revision, e)
}

func (c *httpCall) withIndex(resp any, index uint64, e *api.Error) (any, *api.Error) {
	c.responseIndex = index
	return resp, e
}

// changedAfter reports whether an existing key has changed after an index. An index from a list query may lie between the index
// of a key whose lock was lost and the revision of that loss.
func (e *kvEntry) changedAfter(index uint64) bool {
	return e.ModifyIndex > index || (e.lockWasLost() && e.ModifyIndex < index && e.lockRevision > index)
}

func (c *httpCall) readKey(ctx context.Context) (any, uint64, *api.Error) {
	switch x, revision, e := c.readEntry(ctx, c.cellKey()); {
	case e != nil || !x.exists():
		return notFoundResponse(""), revision, e
	case c.query.Has("raw"):
		return rawResponse(x.Value), x.ModifyIndex, nil
	default:
		return []*kvEntry{x}, x.ModifyIndex, nil
	}
}

func (c *httpCall) readRecursive(ctx context.Context) (any, uint64, *api.Error) {
	list, revision, e := c.readTree(ctx, c.cellKey(), 0)
	if len(list) == 0 {
		return notFoundResponse(""), revision, e
	}
	return list, revision, e
}

// readKeyNames lists the key names under the request's prefix, each cut off after the first separator that follows the prefix.
func (c *httpCall) readKeyNames(ctx context.Context) (any, uint64, *api.Error) {
	list, revision, e := c.readPrefix(ctx, &api.RangeRequest{KeysOnly: true}, c.cellKey())
	names, separator := []string{}, c.query.Get("separator")
	for _, kv := range list {
		name := string(kv.GetKey())
		if i := strings.Index(name[len(c.cellKey()):], separator); i >= 0 && separator != "" {
			name = name[:len(c.cellKey())+i+len(separator)]
		}
		name = name[len(keyPrefix):]
		if len(names) == 0 || names[len(names)-1] != name {
			names = append(names, name)
		}
	}
	if len(names) == 0 && c.cellKey() != keyPrefix {
		return notFoundResponse(""), revision, e
	}
	return names, revision, e
}

// The request IDs of the two watches in waitForChange.
const keyWatchID, lockWatchID = 1, 2

// maxHistoryDelay is how long a blocking query may exceed its wait while the node is still reading the history for it.
const maxHistoryDelay = time.Second

// changesEntries reports whether a response has a write of a key or the end of a grant. Other changes of a lock, such as the end
// of its delay, are invisible to Consul's clients.
func changesEntries(r *api.Response) bool {
	return slices.ContainsFunc(r.GetWatch().GetEvents(), func(e *api.WatchEvent) bool {
		return r.GetId() == keyWatchID || len(decodeLockInfo(e.GetKv()).GetEnded()) > 0
	})
}

// waitForChange waits for a write to a key range, or the end of a grant on one of its keys, starting at revision from. It
// returns false if the wait times out. If a change cannot be ruled out, it returns true: when the revision is outside the
// history, the history is not read in time, or the node is stale or has no leader. In the last two cases, the read that follows
// tells a lock holder that it is partitioned.
func (c *httpCall) waitForChange(ctx context.Context, key, end string, from uint64, wait time.Duration) (changed bool, _ *api.Error) {
	stream := c.Local.Stream(c.Who)
	defer stream.Close()
	if from > c.Local.NodeStatus().Revision+1 { // the client may come from a node that is ahead
		_, e := frontend.DoIdempotent[*api.RangeResponse](ctx, c.Client, &api.RangeRequest{Key: []byte(key), CountOnly: true})
		if e != nil {
			return false, e
		}
	}
	for id, space := range map[uint64]api.Space{keyWatchID: api.Space_KEYS, lockWatchID: api.Space_LOCKS} {
		q := &api.WatchRequest{Cell: c.Cell, Space: space, Key: []byte(key), RangeEnd: []byte(end), FromRevision: from}
		if err := stream.Send(ctx, &api.Request{Id: id, Op: &api.Request_Watch{Watch: q}}); err != nil {
			return false, frontend.Errorf(api.Code_UNAVAILABLE, "the wait was interrupted: %v", err)
		}
	}
	over, leaderLost := time.After(wait), c.server.leaderWatcher.Lost()
	var historyOverdue <-chan time.Time
	for {
		list, ended := stream.Take()
		for _, r := range list {
			switch code := r.GetError().GetCode(); {
			case changesEntries(r) || code == api.Code_COMPACTED || code == api.Code_FUTURE_REVISION || code == api.Code_LAGGING:
				return true, nil
			case code == api.Code_NO_LEADER:
				return true, nil
			case code != api.Code_OK:
				return false, r.GetError()
			case r.GetId() == 0: // This is the progress notification: both watches have caught up, and found no change.
				return false, nil
			}
		}
		if ended != nil {
			return false, ended
		}
		if len(list) > 0 {
			continue
		}
		select {
		case <-stream.Ready():
		case <-over:
			stream.RequestProgress()
			historyOverdue = time.After(maxHistoryDelay)
		case <-historyOverdue:
			return true, nil
		case <-leaderLost.Done():
			return true, nil
		case <-ctx.Done():
			return false, frontend.Errorf(api.Code_UNAVAILABLE, "the wait was interrupted: %v", context.Cause(ctx))
		}
	}
}
