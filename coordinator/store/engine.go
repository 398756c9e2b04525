package store

import (
	"fmt"

	"github.com/tidwall/buntdb"
)

// engine wraps an in-memory buntdb, which keeps the leaves of rowOrder in order and stores the closed history chunks. No other
// feature of buntdb is used: no file, expiry or index.
//
// A buntdb goroutine takes the write lock once a second. If a read transaction called back into code that read again, the three
// could deadlock. Each buntdb transaction therefore ends before any callback runs.
type engine struct {
	db any // a *buntdb.DB; that type reaches a generic B-tree, which every importer would compile (see package ordered)

	examined uint64 // see Store.Examined

	page []dbItem // reusable buffer for ordered reads; nil while a read is using it
}

// dbItem is a key-value pair in buntdb. The value is the stored form of a history chunk, or the index of a leaf.
type dbItem struct{ key, value string }

// Page sizes of an ordered read, in items. The first pages are small, because many reads end early.
const firstPage, pageGrowth, maxPage = 8, 4, 128

func newEngine() engine {
	db, err := buntdb.Open(":memory:")
	must(err)
	return engine{db: db}
}

// close closes buntdb, whose goroutine takes up to a second to exit. The only possible error, closing twice, is ignored.
func (e *engine) close() { _ = e.db.(*buntdb.DB).Close() }

// must panics on a buntdb error. In memory, the only cause is using a store after Close.
func must(err error) {
	if err != nil {
		panic(fmt.Sprintf("store: %v", err))
	}
}

// put sets the value of a key.
func (e *engine) put(key, value string) {
	must(e.db.(*buntdb.DB).Update(func(tx *buntdb.Tx) error {
		_, _, err := tx.Set(key, value, nil)
		return err
	}))
}

// drop deletes an existing key.
func (e *engine) drop(key string) {
	must(e.db.(*buntdb.DB).Update(func(tx *buntdb.Tx) error {
		_, err := tx.Delete(key)
		return err
	}))
}

// floor returns the value of the last item whose key is not above the given key.
func (e *engine) floor(key string) (value string) {
	must(e.db.(*buntdb.DB).View(func(tx *buntdb.Tx) error {
		return tx.DescendLessOrEqual("", key, func(_, found string) bool {
			value = found
			return false
		})
	}))
	return value
}

// get returns the value that buntdb has for a key, and whether the key exists.
func (e *engine) get(key string) (value string, ok bool) {
	err := e.db.(*buntdb.DB).View(func(tx *buntdb.Tx) (err error) {
		value, err = tx.Get(key)
		return err
	})
	if err != buntdb.ErrNotFound {
		must(err)
	}
	return value, err == nil
}

// ascend calls fn for each item with a key in [from, last), in order, until fn returns false.
// fn may read the store, but must not write.
func (e *engine) ascend(from, last string, fn func(dbItem) bool) {
	page := e.page
	e.page = nil
	defer func() {
		clear(page[:cap(page)])
		e.page = page[:0]
	}()
	pageSize, after := firstPage, "" // after is the last key of the previous page
	take := func(key, value string) bool {
		if key >= last {
			return false
		}
		if key != after {
			page = append(page, dbItem{key, value})
		}
		return len(page) < pageSize
	}
	read := func(tx *buntdb.Tx) error { return tx.AscendGreaterOrEqual("", from, take) }
	for ; ; pageSize = min(pageGrowth*pageSize, maxPage) {
		page = page[:0]
		must(e.db.(*buntdb.DB).View(read))
		for _, x := range page {
			if !fn(x) {
				return
			}
		}
		if len(page) < pageSize {
			return
		}
		after = page[len(page)-1].key
		from = after
	}
}
