package store

import (
	"fmt"

	"github.com/tidwall/buntdb"
)

// engine keeps the keys of all rows in order, and the closed chunks of the history whole. Both are in buntdb, which is opened
// in memory. No other feature of it is used: no file, no expiry, no index.
//
// Once a second, a goroutine of buntdb takes its write lock. If a read called code of ours, and that read again, all three
// could wait for each other for ever. So each transaction ends before anything else runs.
type engine struct {
	db any // a *buntdb.DB; that type reaches a generic B-tree, which every importer would compile (see package ordered)

	// The rows that came and the keys of those that went since buntdb was told. It is never told of a row that comes and
	// goes meanwhile, like that of a claim that waits.
	came   map[string]*row
	went   map[string]struct{}
	pinned int // bytes that the rows which went keep in memory until then

	batch []change // for the next transaction
	page  []item   // memory for an ordered read; nil: one has it
}

// item is a row as buntdb has it: a chunk of the history with its text, and any other row with its number on the shelf.
type item struct{ key, value string }

// change is an item that is written or removed.
type change struct {
	item
	gone bool
}

const (
	// How many rows may have come and gone before buntdb is told, and how much memory those that went may keep. An ordered
	// read has to tell it first, so that these are some milliseconds of work at most.
	maxCame, maxWent, maxPinned = 1024, 256, 1 << 20
	// batchRows is how many changes a transaction has. For more, its notes for a rollback would have to grow.
	batchRows = 8
	// An ordered read takes pages of so many rows. The first ones are small, because many reads end early.
	firstPage, pageGrowth, maxPage = 8, 8, 512
)

func newEngine() engine {
	db, err := buntdb.Open(":memory:")
	must(err)
	return engine{db: db, came: map[string]*row{}, went: map[string]struct{}{}, batch: make([]change, 0, batchRows)}
}

// close ends buntdb, whose goroutine takes up to a second for it. In memory, the only error is that it has ended before.
func (e *engine) close() { _ = e.db.(*buntdb.DB).Close() }

// must ends the process on what buntdb refuses: in memory, that is only the use of a store after its end.
func must(err error) {
	if err != nil {
		panic(fmt.Sprintf("store: %v", err))
	}
}

// add notes a row that came.
func (e *engine) add(x *row) {
	if e.came[x.key] = x; len(e.came) >= maxCame {
		e.tell()
	}
}

// remove notes a row that goes.
func (e *engine) remove(x *row) {
	if e.came[x.key] != nil {
		delete(e.came, x.key)
		return
	}
	e.went[x.key] = struct{}{}
	if e.pinned += len(x.key) + len(x.value); len(e.went) >= maxWent || e.pinned >= maxPinned {
		e.tellGone()
	}
}

// tell tells buntdb of all of them, and tellGone of those that went.
func (e *engine) tell() {
	e.tellGone()
	for _, x := range e.came {
		e.put(x.item())
	}
	e.flush()
	clear(e.came)
}

func (e *engine) tellGone() {
	for key := range e.went {
		e.drop(key)
	}
	e.flush()
	clear(e.went)
	e.pinned = 0
}

// put and drop write and remove a row with the next transaction, which flush ends.
func (e *engine) put(x item)      { e.write(change{item: x}) }
func (e *engine) drop(key string) { e.write(change{item: item{key: key}, gone: true}) }

func (e *engine) write(c change) {
	if e.batch = append(e.batch, c); len(e.batch) == batchRows {
		e.flush()
	}
}

func (e *engine) flush() {
	if len(e.batch) == 0 {
		return
	}
	must(e.db.(*buntdb.DB).Update(func(tx *buntdb.Tx) (err error) {
		for _, c := range e.batch {
			if c.gone {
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

// get returns the value of a row; false: there is none.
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

// ascend calls fn with the rows in order, from the first key >= from up to and without last, until it returns false. An empty
// last is no bound. fn may read, but not write.
func (e *engine) ascend(from, last string, fn func(item) bool) {
	e.tell()
	page := e.page
	e.page = nil
	defer func() {
		clear(page[:cap(page)])
		e.page = page[:0]
	}()
	most, after := firstPage, "" // how many rows the page has room for, and the last key of the one before
	take := func(key, value string) bool {
		if last != "" && key >= last {
			return false
		}
		if key != after {
			page = append(page, item{key, value})
		}
		return len(page) < most
	}
	read := func(tx *buntdb.Tx) error { return tx.AscendGreaterOrEqual("", from, take) }
	for ; ; most = min(pageGrowth*most, maxPage) {
		page = page[:0]
		must(e.db.(*buntdb.DB).View(read))
		for _, x := range page {
			if !fn(x) {
				return
			}
		}
		if len(page) < most {
			return
		}
		after = page[len(page)-1].key
		from = after
	}
}
