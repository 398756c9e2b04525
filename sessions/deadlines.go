package sessions

import "fmt"

// Deadlines is a binary min-heap of items, ordered by deadline. Each item stores its heap index, so that it can be moved or
// removed.
//
// The heap holds a copy of each item's sort key. With 100,000 sessions, reading the keys from the items would take a third of
// the time needed to apply a keep-alive.
type Deadlines[K, T any] struct {
	heap    []heapEntry[K, T]
	key     func(T) K
	less    func(a, b K) bool
	indexOf func(T) *int32 // points to the item's heap index, which is -1 while the item is not in the heap
}

type heapEntry[K, T any] struct {
	key  K
	item T
}

// NewDeadlines returns an empty heap. less must be a total order, so that items expire in the same order on every replica.
func NewDeadlines[K, T any](key func(T) K, less func(a, b K) bool, indexOf func(T) *int32) *Deadlines[K, T] {
	return &Deadlines[K, T]{key: key, less: less, indexOf: indexOf}
}

// Len returns the number of items in the heap.
func (d *Deadlines[K, T]) Len() int { return len(d.heap) }

// First returns the item with the earliest deadline; ok is false if the heap is empty.
func (d *Deadlines[K, T]) First() (first T, ok bool) {
	if len(d.heap) == 0 {
		return first, false
	}
	return d.heap[0].item, true
}

// anyBefore reports whether an item with a key below limit matches. It searches the subtree at index i.
func (d *Deadlines[K, T]) anyBefore(i int, limit K, matches func(T) bool) bool {
	if i >= len(d.heap) || !d.less(d.heap[i].key, limit) {
		return false
	}
	return matches(d.heap[i].item) || d.anyBefore(2*i+1, limit, matches) || d.anyBefore(2*i+2, limit, matches)
}

// Push adds an item to the heap.
func (d *Deadlines[K, T]) Push(x T) {
	d.heap = append(d.heap, heapEntry[K, T]{})
	d.siftInto(len(d.heap)-1, heapEntry[K, T]{d.key(x), x})
}

// Fix restores the heap order after the key of x has changed.
func (d *Deadlines[K, T]) Fix(x T) { d.siftInto(int(*d.indexOf(x)), heapEntry[K, T]{d.key(x), x}) }

// Remove removes an item from the heap.
func (d *Deadlines[K, T]) Remove(x T) {
	i, n := int(*d.indexOf(x)), len(d.heap)-1
	last := d.heap[n]
	d.heap[n] = heapEntry[K, T]{}
	d.heap = d.heap[:n]
	*d.indexOf(x) = -1
	if i < n {
		d.siftInto(i, last)
	}
}

// siftInto inserts x at the vacant index i, and sifts x up or down until the heap order holds.
func (d *Deadlines[K, T]) siftInto(i int, x heapEntry[K, T]) {
	for i > 0 && d.less(x.key, d.heap[(i-1)/2].key) {
		d.put(i, d.heap[(i-1)/2])
		i = (i - 1) / 2
	}
	for {
		child := 2*i + 1
		if child >= len(d.heap) {
			break
		}
		if child+1 < len(d.heap) && d.less(d.heap[child+1].key, d.heap[child].key) {
			child++
		}
		if !d.less(d.heap[child].key, x.key) {
			break
		}
		d.put(i, d.heap[child])
		i = child
	}
	d.put(i, x)
}

func (d *Deadlines[K, T]) put(i int, x heapEntry[K, T]) {
	d.heap[i] = x
	*d.indexOf(x.item) = int32(i)
}

// Check verifies the invariants of the heap.
func (d *Deadlines[K, T]) Check() error {
	for i, x := range d.heap {
		if int(*d.indexOf(x.item)) != i {
			return fmt.Errorf("deadline %d believes to be deadline %d", i, *d.indexOf(x.item))
		}
		now := d.key(x.item)
		if d.less(now, x.key) || d.less(x.key, now) {
			return fmt.Errorf("deadline %d has changed and was not moved", i)
		}
		if i > 0 && d.less(x.key, d.heap[(i-1)/2].key) {
			return fmt.Errorf("deadline %d is out of order", i)
		}
	}
	return nil
}
