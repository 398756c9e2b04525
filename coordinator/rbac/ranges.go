package rbac

import (
	"cmp"
	"slices"
)

// Range is the half-open range of names [From, To). An empty To means no upper limit.
type Range struct{ From, To string }

// Everything is the range of all names.
var Everything = Range{}

// Exactly returns the range that contains only the given name.
func Exactly(name string) Range { return Range{name, name + "\x00"} }

// Under returns the range of all names that begin with path and a slash. It excludes the path itself.
func Under(path string) Range { return Range{path + "/", path + "0"} } // '0' follows '/'

// Beginning returns the range of all names that begin with prefix.
func Beginning(prefix string) Range {
	end := []byte(prefix)
	for len(end) > 0 && end[len(end)-1] == 0xff {
		end = end[:len(end)-1]
	}
	if len(end) > 0 {
		end[len(end)-1]++
	}
	return Range{prefix, string(end)}
}

// OfKeys converts an etcd-style key and range end to a Range. An end of "\x00" means no upper limit. An end that is empty or not
// after the key selects the single key.
func OfKeys(key, end string) Range {
	switch {
	case end == "\x00":
		return Range{From: key}
	case end <= key:
		return Exactly(key)
	}
	return Range{key, end}
}

// Has reports whether all names of x are in r.
func (r Range) Has(x Range) bool {
	return r.From <= x.From && (r.To == "" || (x.To != "" && x.To <= r.To))
}

// intersect returns the names that are in both ranges; ok is false if there are none.
func (r Range) intersect(x Range) (both Range, ok bool) {
	both = Range{max(r.From, x.From), r.To}
	if both.To == "" || (x.To != "" && x.To < both.To) {
		both.To = x.To
	}
	return both, both.To == "" || both.From < both.To
}

// mergeRanges sorts ranges in place, and merges overlapping or adjacent ranges.
func mergeRanges(list []Range) []Range {
	slices.SortFunc(list, func(a, b Range) int { return cmp.Compare(a.From, b.From) })
	out := list[:0]
	for _, r := range list {
		if n := len(out); n > 0 && (out[n-1].To == "" || r.From <= out[n-1].To) {
			if last := &out[n-1]; last.To != "" && (r.To == "" || r.To > last.To) {
				last.To = r.To
			}
			continue
		}
		out = append(out, r)
	}
	return out
}

// rangesCover reports whether list, a result of mergeRanges, contains all names of x.
func rangesCover(list []Range, x Range) bool {
	i, exact := slices.BinarySearchFunc(list, x.From, func(r Range, from string) int { return cmp.Compare(r.From, from) })
	if !exact {
		i--
	}
	return i >= 0 && list[i].Has(x)
}
