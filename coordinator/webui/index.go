package webui

import (
	"cmp"
	"strings"

	"github.com/tidwall/btree"
)

// Entry has the sort keys of a lock, an election or a session. Times may have any unit. A time of 0 means unset, and sorts last.
type Entry struct {
	Name    string
	Host    string // the holder's host
	Since   int64  // when the holder acquired the object
	Waiting int    // number of waiters
	First   int64  // when the first waiter joined the queue
	Urgent  int64  // when the object needs attention, for example a session's expiry; 0 if it does not
}

// Order is the sort order of a list. Ties are broken by name.
type Order uint8

// The orders.
const (
	ByName    Order = iota
	ByHost          // A to Z
	BySince         // the oldest first
	ByWaiting       // the most waiters first
	ByFirst         // the longest wait first
	ByUrgent        // the most urgent first
	byShard         // by name, with the shards of a group by number
)

// less compares names only to break ties: names are scattered in memory, and sorting 100,000 entries takes two million
// comparisons.
func (o Order) less(a, b *Entry) bool {
	c := 0
	switch o {
	case ByHost:
		c = strings.Compare(a.Host, b.Host)
	case BySince:
		c = compareTimes(a.Since, b.Since)
	case ByWaiting:
		c = cmp.Compare(b.Waiting, a.Waiting)
		if c == 0 {
			c = compareTimes(a.First, b.First)
		}
		if c == 0 {
			c = compareTimes(a.Since, b.Since)
		}
	case ByFirst:
		c = compareTimes(a.First, b.First)
	case ByUrgent:
		c = compareTimes(a.Urgent, b.Urgent)
	case byShard:
		c = compareShardNames(a.Name, b.Name)
	}
	if c == 0 {
		c = strings.Compare(a.Name, b.Name)
	}
	return c < 0
}

// compareTimes compares two times, and treats 0 as the latest.
func compareTimes(a, b int64) int { return cmp.Compare(uint64(a)-1, uint64(b)-1) }

// Key identifies a list.
type Key struct {
	Order  Order
	Search string // lower-case words that an object must all match, see searchTerm; empty matches all
	Host   string // the exact value of the host label of one of the object's claims or sessions; empty matches all
	Among  *Among // the objects that the viewer may see; nil means all
}

func (k Key) hasFilter() bool { return k.Search != "" || k.Host != "" }

// Among is a filter on object names. Filters are compared by pointer, so each filter gets its own lists.
type Among struct{ Has func(name string) bool }

// sortedIndex keeps objects in several sorted lists, such as locks by queue length or sessions by expiry.
//
// Each [List] has the objects that match a search, in one order. A change to an object updates its position in every list, so
// any page of a list can be read without a scan. The index does not read the state itself: after creating a list, the caller
// offers every object once, and from then on reports changes.
type sortedIndex struct {
	limit   int
	entries map[string]*Entry
	lists   map[Key]*List

	overflowed bool // an object was ignored because of the limit
}

// newSortedIndex returns an index of limit objects. Beyond the limit, it accepts only objects with waiters, up to maxIndexedEntries.
func newSortedIndex(limit int) *sortedIndex {
	return &sortedIndex{limit: limit, entries: map[string]*Entry{}, lists: map[Key]*List{}}
}

// Len returns the number of indexed objects.
func (r *sortedIndex) Len() int { return len(r.entries) }

// Full reports whether the index has reached its limit.
func (r *sortedIndex) Full() bool { return len(r.entries) >= r.limit }

// List has the objects that match a search, in one order.
type List struct {
	searchTerms []searchTerm
	nameFilter  *Among
	tree        entryTree
	partial     bool // the list may still lack objects that existed before it was created
}

// entryTree keeps entries sorted. It is an interface so that importers do not compile the B-tree again (see package ordered).
type entryTree interface {
	Len() int
	Set(*Entry) (*Entry, bool)
	Delete(*Entry) (*Entry, bool)
	GetAt(index int) (*Entry, bool)
	Ascend(from *Entry, yield func(*Entry) bool)
	Descend(from *Entry, yield func(*Entry) bool)
}

//go:noinline
func newEntryTree(less func(a, b *Entry) bool) entryTree {
	return btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})
}

// List returns the list for a key, and sets made if it had to create the list. The caller must then pass every object to UpdateSortKey,
// and call Complete.
func (r *sortedIndex) List(k Key) (l *List, made bool) {
	l = r.lists[k]
	if l != nil {
		return l, false
	}
	l = &List{partial: true, searchTerms: k.searchTerms(), nameFilter: k.Among, tree: newEntryTree(k.Order.less)}
	r.lists[k] = l
	return l, true
}

// Complete marks all lists as complete. Call it after every object has been offered since the newest list was created.
func (r *sortedIndex) Complete() {
	for _, l := range r.lists {
		l.partial = false
	}
}

// Drop removes a list.
func (r *sortedIndex) Drop(k Key) { delete(r.lists, k) }

// Set adds or updates an object. text returns the object's searchable text in lower case, and is called only if a list has a
// search.
func (r *sortedIndex) Set(e Entry, text func() string) { r.put(e, text, true) }

// UpdateSortKey is Set for an object whose searchable text has not changed. It skips complete lists unless the sort keys have changed.
func (r *sortedIndex) UpdateSortKey(e Entry, text func() string) { r.put(e, text, false) }

func (r *sortedIndex) put(e Entry, text func() string, changed bool) {
	old := r.entries[e.Name]
	if old == nil && r.Full() && (e.Waiting == 0 || r.Len() >= maxIndexedEntries) {
		r.overflowed = true
		return
	}
	next := old
	if old == nil || *old != e {
		next = &e
		r.entries[e.Name] = next
	}
	searched := ""
	for _, l := range r.lists {
		searches := len(l.searchTerms) > 0
		if old == next && !l.partial && !(changed && searches) {
			continue
		}
		if old != nil {
			l.tree.Delete(old)
		}
		if searches && searched == "" {
			searched = text()
		}
		if l.matches(searched) && (l.nameFilter == nil || l.nameFilter.Has(e.Name)) {
			l.tree.Set(next)
		}
	}
}

// Remove removes an object from all lists.
func (r *sortedIndex) Remove(name string) {
	old := r.entries[name]
	if old == nil {
		return
	}
	delete(r.entries, name)
	for _, l := range r.lists {
		l.tree.Delete(old)
	}
}

func (l *List) matches(text string) bool {
	for _, term := range l.searchTerms {
		if !term.matches(text) {
			return false
		}
	}
	return true
}

// Partial reports whether the list is still being populated, and may lack objects.
func (l *List) Partial() bool { return l.partial }

// Len returns the number of objects in the list.
func (l *List) Len() int { return l.tree.Len() }

// Names returns up to n names, starting at index first. If reverse is true, indexes count from the end of the list.
func (l *List) Names(first, n int, reverse bool) (names []string) {
	at, walk := first, l.tree.Ascend
	if reverse {
		at, walk = l.tree.Len()-1-first, l.tree.Descend
	}
	from, ok := l.tree.GetAt(at)
	if !ok || n <= 0 {
		return nil
	}
	walk(from, func(e *Entry) bool {
		names = append(names, e.Name)
		return len(names) < n
	})
	return names
}
