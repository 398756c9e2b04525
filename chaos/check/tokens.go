package check

import (
	"cmp"
	"maps"
	"slices"
)

// tokens judges the tokens in the audit and in answers.
func tokens(h *History, r *reporter) {
	// 1. In the audit they rise from revision to revision, also over the ends of
	// locks and elections. Of one revision they are as many as grants.
	l := readLedger(h, r.fail)
	var highest, before uint64 // of all, and of the revisions before this one
	var rev uint64
	for _, t := range l.list {
		r.judge(tokensGranted)
		if t.from != rev {
			rev, before = t.from, highest
		}
		if t.token <= before {
			r.fail("revision %d: token %d of %q was granted after token %d", t.from, t.token, t.names, before)
		}
		highest = max(highest, t.token)
	}
	// 2. No token is answered twice, and the answers have the order of the audit.
	var answered []*Operation
	for i := range h.Operations {
		if o := &h.Operations[i]; o.granted() {
			answered = append(answered, o)
		}
	}
	slices.SortStableFunc(answered, func(a, b *Operation) int { return cmp.Compare(a.Token, b.Token) })
	for i, o := range answered {
		r.judge(tokensSeen)
		if i == 0 {
			continue
		}
		switch p := answered[i-1]; {
		case p.Token == o.Token:
			r.fail("token %d was granted twice: %v, %v", o.Token, p, o)
		case p.Token < o.Token && o.Revision != 0 && p.Revision > o.Revision:
			r.fail("the larger token has the smaller revision: %v, %v", p, o)
		}
	}
	// 3. A grant that had returned before another claim was made has the smaller token.
	afterOthers(answered, func(o *Operation) uint64 { return o.Token }, func(o, latest *Operation) {
		r.judge(tokensInTime)
		if o.Token <= latest.Token {
			r.fail("%v was invoked after %v had returned, and has no larger token", o, latest)
		}
	})
	keptTokens(h, answered, r)
}

// keptTokens judges the tenures that clients have granted. Their tokens lie below that of the cell's next grant, and rise only
// within their lock. answered are the grants of the cell, by token.
func keptTokens(h *History, answered []*Operation, r *reporter) {
	byName := map[string][]*Operation{}
	for i := range h.Operations {
		o := &h.Operations[i]
		if o.Kind != Reuse {
			continue
		}
		byName[o.Claim[0].Name] = append(byName[o.Claim[0].Name], o)
		next, _ := slices.BinarySearchFunc(answered, o.Grant+1, func(a *Operation, t uint64) int { return cmp.Compare(a.Token, t) })
		if o.Token <= o.Grant || next < len(answered) && answered[next].Token <= o.Token {
			r.fail("token %d is not of the block that begins with %d: %v", o.Token, o.Grant, o)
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
		afterOthers(byName[name], func(o *Operation) uint64 { return o.Token }, func(o, latest *Operation) {
			r.judge(tokensInTime)
			if o.Token <= latest.Token {
				r.fail("%v was invoked after %v had returned, and has no larger token", o, latest)
			}
		})
	}
}

// granted reports whether an operation got a token.
func (o *Operation) granted() bool {
	return o.Outcome == Done && (o.Kind == Acquire || o.Kind == Campaign)
}
