package service

import (
	"fmt"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
)

// Limits on how much ShowLock reports about the locks that holders are themselves waiting for.
const (
	maxWaitsPerHolder   = 3
	maxHoldersWithWaits = 16
)

// describeDeadlock adds the wait cycle to a deadlock error. It hides the locks that the caller may not see.
func describeDeadlock(e *api.Error, p *machine.Reply, isVisible func(locks.Name) bool) {
	var words []string
	for i, l := range p.Cycle {
		if left := int(p.Number) - len(p.Cycle); left > 0 && i == len(p.Cycle)-1 {
			words = append(words, fmt.Sprintf("%d more", left))
		}
		if !isVisible(l.Name) {
			e.Circle, words = append(e.Circle, &api.CircleStep{}), append(words, "another lock")
			continue
		}
		e.Circle = append(e.Circle, &api.CircleStep{
			Name:    string(l.Name),
			Session: uint64(l.Session),
			Labels:  l.Labels.Map(),
			Awaits:  l.Awaits,
			Own:     l.Own,
		})
		words = append(words, fmt.Sprintf("%q (%s)", l.Name, l.Who()))
	}
	e.CircleLength, e.Message = uint32(p.Number), "deadlock: "+strings.Join(words, " -> ")
}

// addHolderWaits adds to each holder in info the locks that this holder is waiting for.
func addHolderWaits(info *api.LockInfo, t *locks.Table, isVisible func(locks.Name) bool) {
	n, left := locks.Name(info.GetName()), maxHoldersWithWaits
	for _, h := range info.GetHolders() {
		for _, w := range t.Awaited(t.Held(n, locks.Token(h.GetToken())), maxWaitsPerHolder) {
			wait := &api.HolderWait{Session: uint64(w.ID.Session), SinceUnixMs: w.Queued, Any: w.Any(), Under: w.Under}
			for _, name := range w.Names(nil) {
				if !isVisible(name) {
					name = ""
				}
				wait.Names = append(wait.Names, string(name))
			}
			h.Waits = append(h.Waits, wait)
		}
		if len(h.Waits) > 0 {
			left--
			if left == 0 {
				return
			}
		}
	}
}
