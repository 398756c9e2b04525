// Package ordered provides a sorted map that does not slow down the compilation of other packages.
//
// The compiler instantiates every method of a generic type again in each package that can reach the
// type, even through an unexported field. For a B-tree that takes about a second for each instantiation
// and package. An interface has no method bodies, so only the package that calls [NewMap] pays.
package ordered

import (
	"cmp"
	"iter"

	"github.com/tidwall/btree"
)

// Map is a map that iterates in key order. It is not safe for concurrent use with a writer.
type Map[K cmp.Ordered, V any] interface {
	Len() int
	Get(key K) (value V, ok bool)
	Set(key K, value V) (previous V, replaced bool)
	Delete(key K) (previous V, deleted bool)
	// DeleteAt deletes the entry at a position in key order.
	DeleteAt(index int) (key K, previous V, deleted bool)
	// Min returns the entry with the smallest key.
	Min() (key K, value V, ok bool)
	// Values returns a copy of all values in key order.
	Values() []V
	// Seek returns a cursor at the first key that is not smaller than from, or ok == false if there is none.
	Seek(from K) (cursor Cursor[K, V], ok bool)
	// Clone returns a copy in constant time. The copy shares memory with the original until one of them changes.
	Clone() Map[K, V]
}

// Cursor is a position in a [Map]. A change of the map invalidates it.
type Cursor[K cmp.Ordered, V any] interface {
	Key() K
	Value() V
	// Next moves to the next entry, and reports whether there is one.
	Next() bool
}

// NewMap returns an empty map. It is not inlined, because the inlined body would reach the importers of the caller.
//
//go:noinline
func NewMap[K cmp.Ordered, V any]() Map[K, V] { return &treeMap[K, V]{} }

// All iterates over all entries. All and [Ascend] are not methods, because a function that is passed
// to an interface method is allocated on the heap.
func All[K cmp.Ordered, V any](m Map[K, V]) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) { m.(*treeMap[K, V]).Scan(yield) }
}

// Ascend calls yield with each entry whose key is not smaller than from, until yield returns false.
func Ascend[K cmp.Ordered, V any](m Map[K, V], from K, yield func(K, V) bool) {
	m.(*treeMap[K, V]).Ascend(from, yield)
}

type treeMap[K cmp.Ordered, V any] struct{ btree.Map[K, V] }

func (m *treeMap[K, V]) Clone() Map[K, V] { return &treeMap[K, V]{*m.Copy()} }

func (m *treeMap[K, V]) Seek(from K) (Cursor[K, V], bool) {
	if m.Len() == 0 {
		return nil, false // The usual case allocates nothing.
	}
	cursor := m.Iter()
	return &cursor, cursor.Seek(from)
}
