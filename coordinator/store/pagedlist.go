package store

const itemsPerPage = 256

// pagedList is a list that grows and shrinks at its end. Unlike a slice, it never copies its items, and frees memory as it shrinks.
// I is the type of its indexes.
type pagedList[I ~uint32, T any] struct {
	pages []*[itemsPerPage]T
	len   I
}

func (l *pagedList[I, T]) at(i I) *T { return &l.pages[i/itemsPerPage][i%itemsPerPage] }

// push appends an item, and returns its index.
func (l *pagedList[I, T]) push(item T) I {
	if int(l.len/itemsPerPage) == len(l.pages) {
		l.pages = append(l.pages, new([itemsPerPage]T))
	}
	*l.at(l.len) = item
	l.len++
	return l.len - 1
}

// pop removes and returns the last item. It keeps a spare page, so that alternating with push allocates nothing.
func (l *pagedList[I, T]) pop() (item T) {
	l.len--
	item, *l.at(l.len) = *l.at(l.len), item
	if last := len(l.pages) - 1; last > int(l.len/itemsPerPage)+1 {
		l.pages[last] = nil
		l.pages = l.pages[:last]
	}
	return item
}
