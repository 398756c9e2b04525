package reader

import (
	"maps"
	"slices"
)

// Change is a put or delete of one key at one revision.
type Change struct {
	Revision int64
	Key      string
	Value    string // empty if the key was deleted
	Prev     string // the previous value; empty if the key did not exist
}

// History is the history of all writes, in revision order. Values are never empty.
type History struct {
	Revision  int64 // the latest revision
	Compacted int64
	changes   []Change
	values    map[string]string
}

// Put notes that a revision set a key.
func (b *History) Put(revision int64, key, value string) {
	if b.values == nil {
		b.values = map[string]string{}
	}
	b.changes = append(b.changes, Change{revision, key, value, b.values[key]})
	b.values[key] = value
	b.Revision = revision
}

// Delete notes that a revision deleted the keys of a range.
func (b *History) Delete(revision int64, key, end string) {
	for _, k := range b.keysInRange(key, end) {
		b.changes = append(b.changes, Change{revision, k, "", b.values[k]})
		delete(b.values, k)
		b.Revision = revision
	}
}

// keysInRange returns the existing keys in a range, sorted.
func (b *History) keysInRange(key, end string) (list []string) {
	for _, k := range slices.Sorted(maps.Keys(b.values)) {
		if inRange(k, key, end) {
			list = append(list, k)
		}
	}
	return list
}

// inRange reports whether k is in the range given by an etcd key and range end.
func inRange(k, key, end string) bool {
	switch end {
	case "":
		return k == key
	case "\x00":
		return k >= key
	}
	return k >= key && k < end
}
