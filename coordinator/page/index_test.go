package page

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func constantText(s string) func() string { return func() string { return s } }

func TestOrders(t *testing.T) {
	r := newSortedIndex(10)
	lists := map[Order]*List{}
	for o := ByName; o <= ByUrgent; o++ {
		l, made := r.List(Key{Order: o})
		if !made {
			t.Fatalf("order %d: the list was there already", o)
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
			t.Errorf("order %d: %s, want %s", o, got, want)
		}
	}
	if got := lists[ByName].Names(1, 2, true); !slices.Equal(got, []string{"etl", "deploy"}) {
		t.Errorf("two from the second on, in reverse: %v", got)
	}
	for _, first := range []int{4, 1000, -1} {
		if got := lists[ByName].Names(first, 2, false); got != nil {
			t.Errorf("from %d on: %v", first, got)
		}
	}
}

func TestLimit(t *testing.T) {
	r := newSortedIndex(2)
	l, _ := r.List(Key{})
	for _, name := range []string{"a", "b", "c", "a"} {
		r.Set(Entry{Name: name, Waiting: 1}, constantText(""))
	}
	if got := l.Names(0, 9, false); !slices.Equal(got, []string{"a", "b"}) || !r.Full() {
		t.Errorf("%v are listed, full %t", got, r.Full())
	}
	r.Remove("a")
	r.Set(Entry{Name: "c"}, constantText(""))
	if got := l.Names(0, 9, false); !slices.Equal(got, []string{"b", "c"}) {
		t.Errorf("%v are listed once there is room", got)
	}
}

// TestAnyChanges checks that after any change, every list equals the result of sorting and searching all items from
// scratch.
func TestAnyChanges(t *testing.T) {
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
					t.Fatal("a list was there after it was dropped")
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
				t.Fatalf("%v: %v, want %d things", k, got, len(want))
			}
			for i, e := range want {
				if got[i] != e.Name {
					t.Fatalf("%v: %v, want %s at place %d", k, got, e.Name, i)
				}
			}
		}
	})
}
