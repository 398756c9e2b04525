package warnings

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/internal/advice"
	"github.com/conch-lock/conch/internal/shellcmd"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// minDisconnectedTime is how long a holder may be disconnected without a warning. A failover or the restart of a proxy takes up to 3 s,
// and a session with the default TTL expires 6.7 s after a crash at the earliest.
const minDisconnectedTime = 4 * time.Second

// DisconnectedHolder is a holder or leader whose client is disconnected. It may be stopping.
type DisconnectedHolder struct {
	Session    sessions.ID
	Name, Host string
	IsLeader   bool
	IsStopping bool
	IsInDelay  bool // only the lock delay remains, which no command skips
	For        time.Duration
}

// DisconnectedSessions returns up to limit disconnected sessions that hold a lock, lead an election or are stopping, the longest
// disconnected first. It visits only the sessions that are marked or stopping, and its memory depends only on limit.
func DisconnectedSessions(m *machine.Machine, limit int) []sessions.ID {
	type mark struct {
		id sessions.ID
		at sessions.Time
	}
	compare := func(a, b mark) int { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.id, b.id)) }
	var oldest []mark
	offer := func(s mark) {
		if len(oldest) == limit && compare(s, oldest[limit-1]) >= 0 { // This test comes first, because it needs no lookup.
			return
		}
		isHolder := m.Locks().HeldBy(s.id) > 0 || m.Elections().HeldBy(s.id) > 0 || m.HasLost(s.id)
		if !isHolder || m.DisconnectedFor(s.id) == 0 || slices.ContainsFunc(oldest, func(other mark) bool { return other.id == s.id }) {
			return
		}
		at, _ := slices.BinarySearchFunc(oldest, s, compare)
		oldest = slices.Insert(oldest[:min(len(oldest), limit-1)], at, s)
	}
	for id, at := range m.Sessions().Disconnected() {
		offer(mark{id, at})
	}
	for _, lost := range []iter.Seq[*locks.LostGrant]{m.Locks().NewestLost, m.Elections().NewestLost} {
		for g := range lost {
			if g.DisconnectedAt != 0 { // The session may have ended.
				offer(mark{g.Session, g.DisconnectedAt})
			}
		}
	}
	ids := make([]sessions.ID, len(oldest))
	for i, s := range oldest {
		ids[i] = s.id
	}
	return ids
}

// forDisconnectedHolders returns a warning for each lock and election whose holder has been disconnected for too long, up to MaxPerKind.
func forDisconnectedHolders(cell string, holders []DisconnectedHolder, nowMillis int64) (list []Warning) {
	for _, h := range holders {
		if h.For >= minDisconnectedTime && len(list) < MaxPerKind {
			list = appendOnce(list, Warning{
				Kind: "disconnected", Name: h.Name, Host: h.Host, IsElection: h.IsLeader, Session: h.Session,
				Since: nowMillis - h.For.Milliseconds(), Text: describeDisconnectedHolder(cell, h),
			})
		}
	}
	return list
}

func describeDisconnectedHolder(cell string, h DisconnectedHolder) string {
	role, kind := "holder", "lock"
	if h.IsLeader {
		role, kind = "leader", "election"
	}
	if h.IsStopping {
		role = "former " + role
	}
	session := strconv.FormatUint(uint64(h.Session), 10)
	who := "session " + session
	if h.Host != "" {
		who = quoteIfNeeded(h.Host) + ", " + who
	}
	remedy := "if its work has stopped, run " +
		shellcmd.Format("conch --cell=%s sessions end %s --force --reason=disconnected", cell, session)
	if h.IsInDelay {
		remedy = "the " + kind + " passes on when the lock delay ends"
	}
	return fmt.Sprintf("the %s of %s %s (%s) has been %s: %s", role, kind, quoteIfNeeded(h.Name), who, advice.Disconnected(h.For), remedy)
}
