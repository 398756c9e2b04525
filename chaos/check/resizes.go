package check

import "slices"

// Resize is an operator's request to change the capacity of a semaphore. A history has one operator, who waits for each
// response before sending the next request.
type Resize struct {
	Name     string
	Capacity int
	Invoke   Time
	Return   Time
	Outcome  Outcome
	Revision uint64 // The revision of the response, if the outcome is Done.
}

// resizesOf returns the resizes of a semaphore that may have taken effect, in order.
func (h *History) resizesOf(name string) (list []Resize) {
	for _, x := range h.Resizes {
		if x.Name == name && x.Outcome != Refused {
			list = append(list, x)
		}
	}
	return list
}

// mayBeResizedTo reports whether an operator may have given a semaphore the capacity.
func (h *History) mayBeResizedTo(name string, capacity int) bool {
	return slices.ContainsFunc(h.Resizes, func(x Resize) bool { return x.Name == name && x.Capacity == capacity && x.Outcome != Refused })
}

// largestCapacityDuring returns the largest capacity that the semaphore of an item can have had while an operation ran.
func (h *History) largestCapacityDuring(o *Operation, item Item) int {
	certain, possible := item.Capacity, 0
	for _, x := range h.Resizes {
		switch {
		case x.Name != item.Name || x.Outcome == Refused || x.Invoke > o.Return:
		case x.Outcome == Done && x.Return < o.Invoke:
			certain = x.Capacity
		default:
			possible = max(possible, x.Capacity)
		}
	}
	return max(certain, possible)
}

// checkResizes checks that every record of a resized semaphore has the capacity of the last acknowledged resize, or of a resize with
// an unknown outcome. Before the first acknowledged resize, the capacity in a lock request is valid too.
func checkResizes(h *History, r *reporter) {
	named := map[Item]bool{}
	for i := range h.Operations {
		for _, x := range h.Operations[i].Claim {
			if x.Mode == Permits {
				named[Item{Name: x.Name, Capacity: x.Capacity}] = true
			}
		}
	}
	byName := map[string][]Resize{}
	for i := range h.Audit {
		c := &h.Audit[i]
		if c.Space != SpaceLocks || c.Lock == nil || c.Lock.Mode != Permits || len(c.Lock.Holders) == 0 {
			continue
		}
		name, got := c.Record.Key, c.Lock.Capacity
		if _, ok := byName[name]; !ok {
			byName[name] = h.resizesOf(name)
		}
		if len(byName[name]) == 0 {
			continue
		}
		valid, unknown := named[Item{Name: name, Capacity: got}], false
		for _, x := range byName[name] {
			if x.Outcome == Done && x.Revision <= c.Revision {
				valid = x.Capacity == got
			}
			unknown = unknown || (x.Outcome == Unknown && x.Capacity == got)
		}
		r.countCase(resizedRecords)
		if !valid && !unknown {
			r.failf("revision %d: semaphore %q has a capacity of %d, which is not that of its last resize", c.Revision, name, got)
		}
	}
}
