package check

import (
	"cmp"
	"maps"
	"slices"
)

// checkTokens checks the fencing tokens in the audit and in responses.
func checkTokens(h *History, r *reporter) {
	//  1. In the audit, tokens rise from revision to revision, even after a lock or election was deleted. Each grant in a revision has
	//     its own token.
	l := indexTenures(h, r.failf)
	var highest, before uint64 // The highest token overall, and the highest token of earlier revisions.
	var rev uint64
	for _, t := range l.list {
		r.countCase(tokensGranted)
		if t.from != rev {
			rev, before = t.from, highest
		}
		if t.token <= before {
			r.failf("revision %d: token %d of %q was granted after token %d", t.from, t.token, t.names, before)
		}
		highest = max(highest, t.token)
	}
	//  2. No token is returned twice, and the responses have the same order as the audit.
	var answered []*Operation
	for i := range h.Operations {
		if o := &h.Operations[i]; o.wasGranted() {
			answered = append(answered, o)
		}
	}
	slices.SortStableFunc(answered, func(a, b *Operation) int { return cmp.Compare(a.Token, b.Token) })
	for i, o := range answered {
		r.countCase(tokensSeen)
		if i == 0 {
			continue
		}
		switch p := answered[i-1]; {
		case p.Token == o.Token:
			r.failf("token %d was granted twice: %v, %v", o.Token, p, o)
		case p.Token < o.Token && o.Revision != 0 && p.Revision > o.Revision:
			r.failf("the larger token has the smaller revision: %v, %v", p, o)
		}
	}
	//  3. A grant that returned before another request was sent has the smaller token.
	forEachSuccessor(answered, func(o *Operation) uint64 { return o.Token }, func(o, latest *Operation) {
		r.countCase(orderedGrants)
		if o.Token <= latest.Token {
			r.failf("%v was invoked after %v had returned, and has no larger token", o, latest)
		}
	})
	checkCachedLockTokens(h, answered, r)
}

// checkCachedLockTokens checks the tenures that clients granted from their lock caches. Such a token must lie below the token of the
// cluster's next grant, and only has to rise within its lock. answered lists the cluster's grants, sorted by token.
func checkCachedLockTokens(h *History, answered []*Operation, r *reporter) {
	byName := map[string][]*Operation{}
	for i := range h.Operations {
		o := &h.Operations[i]
		if o.Kind != Reuse {
			continue
		}
		byName[o.Claim[0].Name] = append(byName[o.Claim[0].Name], o)
		next, _ := slices.BinarySearchFunc(answered, o.Grant+1, func(a *Operation, t uint64) int { return cmp.Compare(a.Token, t) })
		if o.Token <= o.Grant || (next < len(answered) && answered[next].Token <= o.Token) {
			r.failf("token %d is not of the block that begins with %d: %v", o.Token, o.Grant, o)
		}
	}
	for _, o := range answered {
		for _, x := range o.Claim {
			if o.Kind == Acquire && byName[x.Name] != nil {
				byName[x.Name] = append(byName[x.Name], o)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		forEachSuccessor(byName[name], func(o *Operation) uint64 { return o.Token }, func(o, latest *Operation) {
			r.countCase(orderedGrants)
			if o.Token <= latest.Token {
				r.failf("%v was invoked after %v had returned, and has no larger token", o, latest)
			}
		})
	}
}

// wasGranted reports whether the operation received a token from the cluster.
func (o *Operation) wasGranted() bool {
	return o.Outcome == Done && (o.Kind == Acquire || o.Kind == Campaign)
}
