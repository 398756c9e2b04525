package page

import (
	"cmp"
	"strings"

	"github.com/tidwall/btree"
)

// Entry is a thing, with everything that its place in a list depends on. Times are in any unit;
// 0 means that there is none, and such things stand behind the others.
type Entry struct {
	Name    string
	Host    string // of who has it
	Since   int64  // when that began
	Waiting int    // how many wait for it
	First   int64  // since when the first of them waits
	Urgent  int64  // by when somebody should look at it; 0: nobody needs to
}

// Order is the order of a list. Names decide between things that are equal otherwise.
type Order uint8

// The orders.
const (
	ByName    Order = iota
	ByHost          // A to Z
	BySince         // the oldest first
	ByWaiting       // the most awaited first
	ByFirst         // the longest wait first
	ByUrgent        // the most urgent first
)

// less looks no further than it has to: names are far apart in memory, and a list of a hundred thousand
// things is made of two million comparisons.
func (o Order) less(a, b *Entry) bool {
	c := 0
	switch o {
	case ByHost:
		c = strings.Compare(a.Host, b.Host)
	case BySince:
		c = sooner(a.Since, b.Since)
	case ByWaiting:
		if c = cmp.Compare(b.Waiting, a.Waiting); c == 0 {
			c = sooner(a.First, b.First)
		}
		if c == 0 {
			c = sooner(a.Since, b.Since)
		}
	case ByFirst:
		c = sooner(a.First, b.First)
	case ByUrgent:
		c = sooner(a.Urgent, b.Urgent)
	}
	if c == 0 {
		c = strings.Compare(a.Name, b.Name)
	}
	return c < 0
}

// sooner compares times. No time is later than any.
func sooner(a, b int64) int { return cmp.Compare(uint64(a)-1, uint64(b)-1) }

// Key identifies a list.
type Key struct {
	Order  Order
	Search string // words in lower case, all of which the text of a thing has; empty: all things are listed
	Host   string // the whole label host of a claim or session of the thing; empty: any
	Among  *Among // what is listed at all; nil: everything
}

func (k Key) searches() bool { return k.Search != "" || k.Host != "" }

// words returns what the text of a thing must contain. Each label has a line of its own there.
func (k Key) words() []string {
	if k.Host == "" {
		return strings.Fields(k.Search)
	}
	return append(strings.Fields(k.Search), "\nhost="+strings.ToLower(k.Host)+"\n")
}

// Among is a choice of things by their names. Each is one of its own, also if it has the same things.
type Among struct{ Has func(name string) bool }

// ranking keeps things in the orders in which people look at them: the locks with the
// longest queues, the ones that are held longest, the sessions that end soonest.
//
// A [List] has the things that match a search, in one order. Each change of a thing moves it in
// every list, so that any page of a list is found without looking at the others. It
// does not know where things come from: its user offers all of them once after a list was made,
// and then those that change.
type ranking struct {
	limit   int
	entries map[string]*Entry
	lists   map[Key]*List
}

// newRanking makes a ranking of at most limit things. Further ones are left out.
func newRanking(limit int) *ranking {
	return &ranking{limit: limit, entries: map[string]*Entry{}, lists: map[Key]*List{}}
}

// Len is how many things there are.
func (r *ranking) Len() int { return len(r.entries) }

// Full reports whether there is no room for another thing.
func (r *ranking) Full() bool { return len(r.entries) >= r.limit }

// List is the things that match a search, in one order.
type List struct {
	words   []string
	among   *Among
	tree    entryTree
	partial bool // it may lack things that were there before it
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

// List finds a list. If there is none yet, it makes one, and made is set: the list is complete
// once Offer had every thing, after which Complete is to be called.
func (r *ranking) List(k Key) (l *List, made bool) {
	if l = r.lists[k]; l != nil {
		return l, false
	}
	l = &List{partial: true, words: k.words(), among: k.Among, tree: newEntryTree(k.Order.less)}
	r.lists[k] = l
	return l, true
}

// Complete notes that Offer had every thing since the newest list was made.
func (r *ranking) Complete() {
	for _, l := range r.lists {
		l.partial = false
	}
}

// Drop forgets a list.
func (r *ranking) Drop(k Key) { delete(r.lists, k) }

// Set adds a thing or changes it. text returns what is searched, in lower case; it is called
// only if there is a search.
func (r *ranking) Set(e Entry, text func() string) { r.put(e, text, true) }

// Offer is Set for a thing whose text is known not to have changed. That costs nothing for lists
// that are complete.
func (r *ranking) Offer(e Entry, text func() string) { r.put(e, text, false) }

func (r *ranking) put(e Entry, text func() string, changed bool) {
	old := r.entries[e.Name]
	if old == nil && r.Full() {
		return
	}
	next := old
	if old == nil || *old != e {
		next = &e
		r.entries[e.Name] = next
	}
	searched := ""
	for _, l := range r.lists {
		searches := len(l.words) > 0
		if old == next && !l.partial && !(changed && searches) {
			continue
		}
		if old != nil {
			l.tree.Delete(old)
		}
		if searches && searched == "" {
			searched = text()
		}
		if l.matches(searched) && (l.among == nil || l.among.Has(e.Name)) {
			l.tree.Set(next)
		}
	}
}

// Remove takes a thing out.
func (r *ranking) Remove(name string) {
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
	for _, w := range l.words {
		if !strings.Contains(text, w) {
			return false
		}
	}
	return true
}

// Partial reports whether the list may lack things, see [ranking.List].
func (l *List) Partial() bool { return l.partial }

// Len is how many things the list has.
func (l *List) Len() int { return l.tree.Len() }

// Names returns up to n names from the place first on, 0 for the top. In reverse the list begins
// with its last thing.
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
