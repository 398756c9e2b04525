package service

import (
	"fmt"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
)

// maxWaitsShown is how many waiting claims are shown beside a holder, and maxHoldersWaiting beside how many holders.
const (
	maxWaitsShown     = 3
	maxHoldersWaiting = 16
)

// nameCircle puts the steps of a deadlock into its refusal, as far as the caller may know them.
func nameCircle(e *api.Error, p *machine.Reply, knows func(locks.Name) bool) {
	var words []string
	for i, l := range p.Circle {
		if left := int(p.Number) - len(p.Circle); left > 0 && i == len(p.Circle)-1 {
			words = append(words, fmt.Sprintf("%d more", left))
		}
		if !knows(l.Name) {
			e.Circle, words = append(e.Circle, &api.CircleStep{}), append(words, "another lock")
			continue
		}
		e.Circle = append(e.Circle, &api.CircleStep{Name: string(l.Name), Session: uint64(l.Session), Labels: l.Labels.Map(), Awaits: l.Awaits, Own: l.Own})
		words = append(words, fmt.Sprintf("%q (%s)", l.Name, l.Who()))
	}
	e.CircleLength, e.Message = uint32(p.Number), "deadlock: "+strings.Join(words, " -> ")
}

// addWaits adds to the holders of a lock what they wait for themselves.
func addWaits(info *api.LockInfo, t *locks.Table, knows func(locks.Name) bool) {
	n, left := locks.Name(info.GetName()), maxHoldersWaiting
	for _, h := range info.GetHolders() {
		for _, w := range t.Awaited(t.Held(n, locks.Token(h.GetToken())), maxWaitsShown) {
			wait := &api.HolderWait{Session: uint64(w.ID.Session), SinceUnixMs: w.Queued, Any: w.Any(), Under: w.Under}
			for _, name := range w.Names(nil) {
				if !knows(name) {
					name = ""
				}
				wait.Names = append(wait.Names, string(name))
			}
			h.Waits = append(h.Waits, wait)
		}
		if len(h.Waits) > 0 {
			if left--; left == 0 {
				return
			}
		}
	}
}
