package store

import (
	"fmt"

	"github.com/tidwall/buntdb"
)

// engine wraps an in-memory buntdb, which keeps the keys of all rows in order and stores the closed history chunks. No other
// feature of buntdb is used: no file, expiry or index.
//
// A buntdb goroutine takes the write lock once a second. If a read transaction called back into code that read again, the three
// could deadlock. Each buntdb transaction therefore ends before any callback runs.
type engine struct {
	db any // a *buntdb.DB; that type reaches a generic B-tree, which every importer would compile (see package ordered)

	// pendingAdds and pendingDeletes buffer the row changes that have not been applied to buntdb. A short-lived row, such as
	// that of a waiting claim, is often deleted before it ever reaches buntdb.
	pendingAdds    map[string]*row
	pendingDeletes map[string]struct{}
	pinnedBytes    int // memory that deleted rows still occupy until pendingDeletes is applied

	examined uint64 // see Store.Examined

	batch []dbWrite // the writes of the next buntdb transaction
	page  []dbItem  // reusable buffer for ordered reads; nil while a read is using it
}

// dbItem is a key-value pair in buntdb. The value is the stored form of a history chunk or, for any other row, the row's slot
// number in the slab.
type dbItem struct{ key, value string }

// dbWrite is a buffered put or delete of a buntdb item.
type dbWrite struct {
	dbItem
	deleted bool
}

const (
	// Limits on the buffered row changes, and on the memory that buffered deletes pin. An ordered read must first apply the
	// buffers, so the limits keep that work to a few milliseconds.
	maxPendingAdds, maxPendingDeletes, maxPinnedBytes = 1024, 256, 1 << 20
	// batchRows is the number of writes in one buntdb transaction. With more, buntdb's rollback maps would have to grow.
	batchRows = 8
	// Page sizes of an ordered read, in rows. The first pages are small, because many reads end early.
	firstPage, pageGrowth, maxPage = 8, 8, 512
)

func newEngine() engine {
	db, err := buntdb.Open(":memory:")
	must(err)
	return engine{db: db, pendingAdds: map[string]*row{}, pendingDeletes: map[string]struct{}{}, batch: make([]dbWrite, 0, batchRows)}
}

// close closes buntdb, whose goroutine takes up to a second to exit. The only possible error, closing twice, is ignored.
func (e *engine) close() { _ = e.db.(*buntdb.DB).Close() }

// must panics on a buntdb error. In memory, the only cause is using a store after Close.
func must(err error) {
	if err != nil {
		panic(fmt.Sprintf("store: %v", err))
	}
}

// add buffers the insertion of a new row's key.
func (e *engine) add(x *row) {
	e.pendingAdds[x.key] = x
	if len(e.pendingAdds) >= maxPendingAdds {
		e.applyPending()
	}
}

// remove buffers the deletion of a row's key, or cancels its buffered insertion.
func (e *engine) remove(x *row) {
	if e.pendingAdds[x.key] != nil {
		delete(e.pendingAdds, x.key)
		return
	}
	e.pendingDeletes[x.key] = struct{}{}
	e.pinnedBytes += len(x.key) + len(x.value)
	if len(e.pendingDeletes) >= maxPendingDeletes || e.pinnedBytes >= maxPinnedBytes {
		e.applyPendingDeletes()
	}
}

// applyPending applies all buffered deletions and insertions to buntdb.
func (e *engine) applyPending() {
	e.applyPendingDeletes()
	for _, x := range e.pendingAdds {
		e.put(x.item())
	}
	e.flush()
	clear(e.pendingAdds)
}

func (e *engine) applyPendingDeletes() {
	for key := range e.pendingDeletes {
		e.drop(key)
	}
	e.flush()
	clear(e.pendingDeletes)
	e.pinnedBytes = 0
}

// put and drop add a write or a delete to the current batch, which flush commits.
func (e *engine) put(x dbItem)    { e.write(dbWrite{dbItem: x}) }
func (e *engine) drop(key string) { e.write(dbWrite{dbItem: dbItem{key: key}, deleted: true}) }

func (e *engine) write(c dbWrite) {
	e.batch = append(e.batch, c)
	if len(e.batch) == batchRows {
		e.flush()
	}
}

func (e *engine) flush() {
	if len(e.batch) == 0 {
		return
	}
	must(e.db.(*buntdb.DB).Update(func(tx *buntdb.Tx) (err error) {
		for _, c := range e.batch {
			if c.deleted {
				_, err = tx.Delete(c.key)
			} else {
				_, _, err = tx.Set(c.key, c.value, nil)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}))
	clear(e.batch)
	e.batch = e.batch[:0]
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

// ascend calls fn for each item with a key in [from, last), in order, until fn returns false. An empty last means no upper
// limit. fn may read the store, but must not write.
func (e *engine) ascend(from, last string, fn func(dbItem) bool) {
	e.applyPending()
	page := e.page
	e.page = nil
	defer func() {
		clear(page[:cap(page)])
		e.page = page[:0]
	}()
	pageSize, after := firstPage, "" // after is the last key of the previous page
	take := func(key, value string) bool {
		if last != "" && key >= last {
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
			e.examined++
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
