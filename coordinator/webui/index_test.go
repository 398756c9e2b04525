package webui

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func constantText(s string) func() string { return func() string { return s } }

func TestIndexListsEntriesInEachSortOrder(t *testing.T) {
	r := newSortedIndex(10)
	lists := map[Order]*List{}
	for o := ByName; o <= ByUrgent; o++ {
		l, made := r.List(Key{Order: o})
		if !made {
			t.Fatalf("List returned an existing list for order %d, want a new list", o)
		}
		lists[o] = l
	}
	for _, e := range []Entry{
		{Name: "deploy", Host: "ci-7", Since: 10, Waiting: 7, First: 12},
		{Name: "backup", Host: "db-2", Since: 5},
		{Name: "free", Waiting: 2, First: 11, Urgent: 90},
		{Name: "etl", Host: "etl-1", Since: 30, Waiting: 2, First: 31, Urgent: 40},
	} {
		r.Set(e, constantText(""))
	}
	for o, want := range map[Order]string{
		ByName: "backup deploy etl free", ByHost: "free deploy backup etl", BySince: "backup deploy etl free",
		ByWaiting: "deploy free etl backup", ByFirst: "free deploy etl backup", ByUrgent: "etl free backup deploy",
	} {
		if got := strings.Join(lists[o].Names(0, 10, false), " "); got != want {
			t.Errorf("in sort order %d the index lists %q, want %q", o, got, want)
		}
	}
	if got := lists[ByName].Names(1, 2, true); !slices.Equal(got, []string{"etl", "deploy"}) {
		t.Errorf("Names(1, 2, reverse) = %v, want [etl deploy]", got)
	}
	for _, first := range []int{4, 1000, -1} {
		if got := lists[ByName].Names(first, 2, false); got != nil {
			t.Errorf("Names(%d, 2) = %v, want nil for an offset out of range", first, got)
		}
	}
}

func TestFullIndexIgnoresNewEntriesWithoutWaiters(t *testing.T) {
	r := newSortedIndex(2)
	l, _ := r.List(Key{})
	for _, name := range []string{"a", "b", "c", "a"} {
		r.Set(Entry{Name: name}, constantText(""))
	}
	if got := l.Names(0, 9, false); !slices.Equal(got, []string{"a", "b"}) || !r.Full() {
		t.Errorf("the index lists %v and Full = %t, want [a b] and true", got, r.Full())
	}
	r.Remove("a")
	r.Set(Entry{Name: "c"}, constantText(""))
	if got := l.Names(0, 9, false); !slices.Equal(got, []string{"b", "c"}) {
		t.Errorf("after removing a and adding c, the index lists %v, want [b c]", got)
	}
	r.Set(Entry{Name: "contended", Waiting: 1}, constantText(""))
	if got := l.Names(0, 9, false); !slices.Contains(got, "contended") {
		t.Errorf("the full index lists %v, want the contended lock too", got)
	}
}

// TestIndexMatchesFullSortAfterRandomChanges checks that after any change, every list equals the result of sorting and searching all
// items from scratch.
func TestIndexMatchesFullSortAfterRandomChanges(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r, things, texts := newSortedIndex(50), map[string]Entry{}, map[string]string{}
		keys := []Key{{Order: ByWaiting}, {Order: BySince, Search: "a"}, {Order: ByName, Search: "b team=x"}}
		offer := func(name string) { r.Set(things[name], constantText(texts[name])) }
		for range rapid.IntRange(0, 60).Draw(t, "steps") {
			name := fmt.Sprint(rapid.IntRange(0, 9).Draw(t, "name"))
			switch rapid.IntRange(0, 4).Draw(t, "what") {
			case 0:
				delete(things, name)
				r.Remove(name)
			case 1:
				k := keys[rapid.IntRange(0, 2).Draw(t, "list")]
				r.Drop(k)
				if _, made := r.List(k); !made {
					t.Fatal("List returned an existing list after Drop, want a new list")
				}
				for name := range things {
					r.UpdateSortKey(things[name], constantText(texts[name]))
				}
				r.Complete()
			default:
				things[name] = Entry{
					Name:    name,
					Since:   rapid.Int64Range(0, 3).Draw(t, "since"),
					Waiting: rapid.IntRange(0, 2).Draw(t, "waiting"),
				}
				texts[name] = rapid.SampledFrom([]string{"", "a", "b", "ab team=x", "b team=xy"}).Draw(t, "text")
				offer(name)
			}
		}
		for _, k := range keys {
			l, made := r.List(k)
			if made {
				for name := range things {
					offer(name)
				}
			}
			var want []*Entry
			for name, e := range things {
				if !slices.ContainsFunc(strings.Fields(k.Search), func(w string) bool { return !strings.Contains(texts[name], w) }) {
					want = append(want, &e)
				}
			}
			slices.SortFunc(want, func(a, b *Entry) int {
				if k.Order.less(a, b) {
					return -1
				}
				return 1
			})
			got := l.Names(0, 100, false)
			if len(got) != len(want) || l.Len() != len(want) {
				t.Fatalf("the index list %+v has the names %v and Len = %d, want %d entries", k, got, l.Len(), len(want))
			}
			for i, e := range want {
				if got[i] != e.Name {
					t.Fatalf("the index list %+v has the names %v, want %s at index %d", k, got, e.Name, i)
				}
			}
		}
	})
}
