package check

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// clockTolerance is how much too early a session may appear to end, because reading the clock and recording take time.
const clockTolerance = 5 * time.Millisecond

// checkSessionExpiry checks that no session expires while its client may rely on the session. The end time is when a watch first
// reported the end, which is later than the actual end.
//
// The record of a lock or election shows that a session expired. A deleted key only shows that its session ended. In that case the
// client must have stopped relying on the session, or have asked to close the session.
func checkSessionExpiry(h *History, r *reporter) {
	sessions := map[uint64]Session{}
	for _, s := range h.Sessions {
		known, again := sessions[s.ID]
		if again {
			s.Safe = max(s.Safe, known.Safe)
			if s.Closed == 0 || (known.Closed != 0 && known.Closed < s.Closed) {
				s.Closed = known.Closed
			}
		}
		sessions[s.ID] = s
	}
	for _, e := range reportedSessionEnds(h) {
		s, known := sessions[e.session]
		if !known {
			continue
		}
		if e.reason == reasonKeyDeleted {
			r.countCase(expiredKeys)
			if e.at < s.Safe-clockTolerance && (s.Closed == 0 || e.at < s.Closed-clockTolerance) {
				r.failf("session %d of %s (TTL %v) had ended with its keys by %v, its client could rely on it until %v, and had not closed it (%v)",
					s.ID, s.Client, s.TTL, e.at, s.Safe, s.Closed)
			}
			continue
		}
		r.countCase(map[Space]string{SpaceLocks: expiredLocks, SpaceElections: expiredLeaders}[e.space])
		if e.at < s.Safe-clockTolerance {
			r.failf("session %d of %s (TTL %v) had expired by %v, and its client could rely on it until %v",
				s.ID, s.Client, s.TTL, e.at, s.Safe)
		}
	}
}

// reasonKeyDeleted is the reason of a session end that only a deleted key reveals.
const reasonKeyDeleted = "gone"

// sessionEnd is the end of a session, as a watch reported it for a lock, an election or a key of the session.
type sessionEnd struct {
	space   Space
	session uint64
	reason  string
	at      Time // The session had ended by this time.
}

// reportedSessionEnds returns the first report of a session's end for each session and space.
func reportedSessionEnds(h *History) []sessionEnd {
	type name struct {
		session uint64
		of      Space
	}
	first := map[name]sessionEnd{}
	add := func(e sessionEnd) {
		n := name{e.session, e.space}
		if was, again := first[n]; !again || e.at < was.at {
			first[n] = e
		}
	}
	gone := keysDeletedWithSession(h)
	expired := func(t *Tenure, of Space, at Time) {
		if t.Ended == "expired" {
			add(sessionEnd{of, t.Session, t.Ended, at})
		}
	}
	for i := range h.Watches {
		for _, d := range h.Watches[i].Deliveries {
			for j := range d.Changes {
				c := &d.Changes[j]
				switch {
				case c.Space == SpaceLocks && c.Lock != nil:
					for k := range c.Lock.Ended {
						expired(&c.Lock.Ended[k], SpaceLocks, d.At)
					}
				case c.Space == SpaceElections && c.Election != nil && c.Election.Last != nil:
					expired(c.Election.Last, SpaceElections, d.At)
				case c.Space == SpaceKeys && c.Deleted:
					if owner := gone[keyRevision{c.Revision, c.Record.Key}]; owner != 0 {
						add(sessionEnd{SpaceKeys, owner, reasonKeyDeleted, d.At})
					}
				}
			}
		}
	}
	return slices.SortedFunc(maps.Values(first), func(a, b sessionEnd) int {
		return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.session, b.session), cmp.Compare(a.space, b.space))
	})
}

type keyRevision struct {
	revision uint64
	key      string
}

// keysDeletedWithSession returns the owner of each deleted key, except for keys that a transaction deleted or may have deleted.
func keysDeletedWithSession(h *History) map[keyRevision]uint64 {
	done := map[keyRevision]bool{}
	var perhaps []KeyOp
	for i := range h.Operations {
		o := &h.Operations[i]
		if o.Kind != Keys || o.Txn == nil || o.Outcome == Refused {
			continue
		}
		for _, list := range [][]KeyOp{o.Txn.Then, o.Txn.Else} {
			for _, x := range list {
				switch {
				case x.Action != Delete:
				case o.Outcome == Done && o.Revision != 0 && x.End == "":
					done[keyRevision{o.Revision, x.Key}] = true
				default:
					perhaps = append(perhaps, x)
				}
			}
		}
	}
	out, owner := map[keyRevision]uint64{}, map[string]uint64{}
	for i := range h.Audit {
		c := &h.Audit[i]
		if c.Space != SpaceKeys {
			continue
		}
		key := c.Record.Key
		if !c.Deleted {
			owner[key] = c.Record.Session
			continue
		}
		was := owner[key]
		delete(owner, key)
		if was == 0 || done[keyRevision{c.Revision, key}] ||
			slices.ContainsFunc(perhaps, func(x KeyOp) bool { return inRange(key, x.Key, x.End) }) {
			continue
		}
		out[keyRevision{c.Revision, key}] = was
	}
	return out
}
