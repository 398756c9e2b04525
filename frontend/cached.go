package frontend

import (
	"slices"

	"github.com/conch-lock/conch/api"
)

// MayBeFree reports whether a try for a lock can succeed: no connected client waits, no delay runs, no holder is stopping, and all
// holders, if there are any, cache the lock. Only a claim makes their clients return an idle lock. The lock may be nil.
func MayBeFree(l *api.LockInfo) bool {
	return l.GetDelayedMs() == 0 && len(l.GetStopping()) == 0 && l.GetWaiterCount() == l.GetDisconnectedCount() &&
		!slices.ContainsFunc(l.GetHolders(), func(h *api.LockHolder) bool { return !h.GetKept() })
}
