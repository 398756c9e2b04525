package store

import (
	"cmp"
	"math"
	"slices"
	"strings"
)

// recordSorter sorts the records of a query, and keeps at most limit of them. It is an incremental merge sort, because large
// values are slow to compare: a few records at a time form a sorted run, and runs of similar length are merged.
type recordSorter struct {
	by         Order
	descending bool
	limit      int // maximum number of records to keep; 0 for no limit

	unsorted      []Record   // records that are not in a run yet
	unsortedBytes int        // total size of the unsorted values, when sorting by value
	runs          [][]Record // sorted runs; the last two are being merged if merged is not nil
	merged        []Record
	truncated     bool // records beyond the limit were discarded
	workUnits     int  // work units spent on comparisons; see bytesPerWorkUnit
}

const (
	maxUnsortedRecords = 128
	maxUnsortedBytes   = 1 << 20
)

// compare returns a negative number if a comes before b. No two records are equal.
func (o *recordSorter) compare(a, b *Record) int {
	var c int
	o.workUnits++
	switch o.by {
	case ByVersion:
		c = cmp.Compare(a.Version, b.Version)
	case ByCreate:
		c = cmp.Compare(a.Create, b.Create)
	case ByMod:
		c = cmp.Compare(a.Mod, b.Mod)
	case ByValue:
		c = compareWithCost(a.Value, b.Value, &o.workUnits)
	}
	if o.descending && o.by != ByKey {
		c = -c
	}
	if c != 0 {
		return c
	}
	c = strings.Compare(a.Key, b.Key)
	if o.descending && o.by == ByKey {
		c = -c
	}
	return c
}

// compareWithCost is like [strings.Compare], and adds the cost of scanning a long common prefix to work.
func compareWithCost(a, b string, work *int) int {
	for len(a) > compareBlockBytes && len(b) > compareBlockBytes && a[:compareBlockBytes] == b[:compareBlockBytes] {
		a, b = a[compareBlockBytes:], b[compareBlockBytes:]
		*work += compareBlockBytes / bytesPerWorkUnit
	}
	return strings.Compare(a, b)
}

const (
	compareBlockBytes = 4 << 10
	unlimitedWork     = math.MaxInt / 2 // lets an incremental operation finish in one step
)

// add adds a record to the sorter, unless it is already known to fall beyond the limit.
func (o *recordSorter) add(r Record) {
	full := len(o.runs) > 0 && o.limit > 0 && o.merged == nil && len(o.runs[0]) == o.limit
	if full && o.compare(&o.runs[0][o.limit-1], &r) < 0 {
		o.truncated = true
		return
	}
	o.unsorted = append(o.unsorted, r)
	if o.by == ByValue {
		o.unsortedBytes += len(r.Value)
	}
	if len(o.unsorted) >= maxUnsortedRecords || o.unsortedBytes >= maxUnsortedBytes {
		o.sortIntoRun()
	}
}

// sortIntoRun sorts the unsorted records into a new run.
func (o *recordSorter) sortIntoRun() {
	if len(o.unsorted) == 0 {
		return
	}
	slices.SortFunc(o.unsorted, func(a, b Record) int { return o.compare(&a, &b) })
	if len(o.unsorted) > o.effectiveLimit() {
		o.unsorted, o.truncated = slices.Clone(o.unsorted[:o.limit]), true
	}
	o.runs = append(o.runs, o.unsorted)
	o.unsorted, o.unsortedBytes = nil, 0
}

// effectiveLimit returns the limit, or math.MaxInt if there is no limit.
func (o *recordSorter) effectiveLimit() int {
	if o.limit == 0 {
		return math.MaxInt
	}
	return o.limit
}

// needsMerge reports whether runs must be merged before more records are added.
func (o *recordSorter) needsMerge(last bool) bool {
	n := len(o.runs)
	return n > 1 && (last || o.merged != nil || len(o.runs[n-2]) < 2*len(o.runs[n-1]))
}

// mergeRuns merges runs for up to maxWork work units, and reports whether it is done. If last is true, no more records follow,
// and it merges everything into one run.
func (o *recordSorter) mergeRuns(last bool, maxWork int) (done bool) {
	if last {
		o.sortIntoRun()
	}
	for upTo := o.workUnits + maxWork; o.needsMerge(last); {
		n := len(o.runs)
		a, b := o.runs[n-2], o.runs[n-1]
		if o.merged == nil {
			o.merged = make([]Record, 0, min(len(a)+len(b), o.effectiveLimit()))
		}
		going := func() bool { return len(a) > 0 && len(b) > 0 && (o.limit == 0 || len(o.merged) < o.limit) }
		for going() && o.workUnits < upTo {
			from := &a
			if o.compare(&b[0], &a[0]) < 0 {
				from = &b
			}
			o.merged = append(o.merged, (*from)[0])
			*from = (*from)[1:]
		}
		if going() {
			o.runs[n-2], o.runs[n-1] = a, b
			return false
		}
		for _, rest := range [][]Record{a, b} {
			fits := min(len(rest), o.effectiveLimit()-len(o.merged))
			o.merged, o.truncated = append(o.merged, rest[:fits]...), o.truncated || fits < len(rest)
		}
		o.runs, o.merged = append(o.runs[:n-2], o.merged), nil
	}
	return true
}

// sorted returns the sorted records. Call it after mergeRuns has merged all runs.
func (o *recordSorter) sorted() []Record {
	if len(o.runs) == 0 {
		return nil
	}
	return o.runs[0]
}
