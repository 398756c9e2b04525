package check

import (
	"cmp"
	"maps"
	"slices"
)

// checkMutualExclusion compares the intervals in which clients believed that they held a lock. Such a belief lasts from the response
// to Operation.Until. Elections count as exclusive locks in a separate namespace.
//
// A belief counts until the client has stopped, unless an operator has forced the handover. From then on, only the fencing token
// protects the resource.
func checkMutualExclusion(h *History, r *reporter) {
	type belief struct {
		o     *Operation
		item  Item
		until Time
	}
	revocations := indexInterventions(h)
	byName := map[string][]belief{}
	for i := range h.Operations {
		o := &h.Operations[i]
		kind, token := o.Kind, o.Token
		if o.Kind == Reuse {
			kind, token = Acquire, o.Grant
		} else if !o.wasGranted() {
			continue
		}
		for _, x := range o.Claim {
			if x.Mode == Permits {
				x.Capacity = h.largestCapacityDuring(o, x)
			}
			name := string(kind) + " " + x.Name
			byName[name] = append(byName[name], belief{o, x, min(o.Until, revocations.earliestForcedRevocation(token, o.Session))})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		list := byName[name]
		slices.SortFunc(list, func(a, b belief) int { return cmp.Compare(a.o.Return, b.o.Return) })
		var now []belief
		for i, b := range list {
			now = slices.DeleteFunc(now, func(x belief) bool { return x.until <= b.o.Return })
			if b.until <= b.o.Return {
				continue
			}
			if len(now) > 0 {
				r.countCase(concurrentHolds)
			}
			if i > 0 {
				r.countCase(sequentialHolds)
			}
			if why := describeConflict(b.item, now, func(x belief) Item { return x.item }); why != "" {
				r.failf("%q: %v believed that it held the lock until %v, and so did %d others (%s): %v until %v",
					name, b.o, b.until, len(now), why, now[0].o, now[0].until)
			}
			now = append(now, b)
		}
	}
}

// describeConflict explains why x cannot be held together with the other items. It returns "" if there is no conflict.
func describeConflict[T any](x Item, others []T, item func(T) Item) string {
	if len(others) == 0 {
		return ""
	}
	sum := x.Permits
	for _, o := range others {
		y := item(o)
		switch {
		case x.Mode == Shared && y.Mode == Shared:
		case x.Mode == Permits && y.Mode == Permits:
			sum += y.Permits
		default:
			return "exclusive"
		}
	}
	if x.Mode == Permits && sum > x.Capacity {
		return "more permits than there are"
	}
	return ""
}
