package store

import "encoding/binary"

// Tables, the first byte of a row's key.
const (
	tableHistory = 'h' // first revision (8 bytes, big-endian), see history.key → chunk of events
	tableRecords = 'k' // space, key → record
	tableRows    = 'r' // table, key → row of the machine
)

// rowOverhead is the estimated memory of a row besides its key and value.
const rowOverhead = 96

// Table is a table of rows that belong to the machine. They have no revision,
// no history and no bounds of quota; they are part of snapshots and hashes.
type Table byte

// rows are all rows of a store as they are at present, with their number and size.
type rows struct {
	// Newest returns the present form of a row that was set to row, in the same length. It
	// lets the machine change rows without setting them: snapshots and hashes use this
	// form. See Tx.Former. Nil: rows stay as they were set.
	Newest func(table Table, key, row string) string

	options   Options
	engine    engine                  // has all rows in order, and those of the history
	shelf     shelf                   // has all others
	found     [spaces]map[string]*row // the records by their keys
	others    map[string]*row         // the machine's rows by theirs, with the table
	bytes     int64                   // see Bytes
	full      bool                    // see Full
	records   [spaces]uint64          // how many records each space has
	taken     [spaces]int64           // their part of bytes
	snapshots []*Snapshot             // those not closed
	tallies   tallies                 // of keys under prefixes
	closed    bool                    // see Close
}

// Len is the number of records of a space.
func (r *rows) Len(space Space) uint64 {
	if space >= spaces {
		return 0
	}
	return r.records[space]
}

// Get returns the record of a key, false when there is none. While a batch is
// open it sees what the batch has written.
func (r *rows) Get(space Space, key string) (Record, bool) {
	if space >= spaces {
		return Record{}, false
	}
	x := r.found[space][key]
	if x == nil {
		return Record{}, false
	}
	return mustRecord(key, x.value), true
}

// Visit calls fn with the present records of a query's range, in the order of
// their keys, until it returns false. Of the query, Space, Key and End count.
// The store must not be changed meanwhile.
func (r *rows) Visit(q Query, fn func(Record) bool) {
	if q.End == "" {
		if x, ok := r.Get(q.Space, q.Key); ok {
			fn(x)
		}
		return
	}
	first, last := recordKey(q.Space, q.Key), string([]byte{tableRecords, byte(q.Space) + 1})
	if q.End != Everything {
		last = recordKey(q.Space, q.End)
	}
	if first >= last {
		return
	}
	r.engine.ascend(first, last, func(x item) bool { return fn(mustRecord(x.key[2:], r.shelf.at(x).value)) })
}

// Row returns a row of the machine as it was set.
func (r *rows) Row(table Table, key []byte) (value string, ok bool) {
	if x := r.other(table, key); x != nil {
		return x.value, true
	}
	return "", false
}

// other finds a row of the machine; nil: there is none.
func (r *rows) other(table Table, key []byte) *row {
	b := append(make([]byte, 0, 64), tableRows, byte(table))
	return r.others[string(append(b, key...))]
}

// Rows calls fn with the rows of a table as they were set, in the order of their
// keys, from the key `from` on, until it returns false. fn must not write.
func (r *rows) Rows(table Table, from []byte, fn func(key, value string) bool) {
	r.engine.ascend(rowKey(table, from), string([]byte{tableRows, byte(table) + 1}), func(x item) bool {
		return fn(x.key[2:], r.shelf.at(x).value)
	})
}

// ascend calls fn with all rows from a key on, in order, until it returns false. fn must not write.
func (r *rows) ascend(from string, fn func(key, value string) bool) {
	r.engine.ascend(from, "", func(x item) bool {
		if x.key[0] != tableHistory {
			x.value = r.shelf.at(x).value
		}
		return fn(x.key, x.value)
	})
}

// Bytes is the size of the state: keys and values of all rows and 96 bytes for
// each row. It is a function of the state alone.
func (r *rows) Bytes() int64 { return r.bytes }

// Full reports whether the state has reached its quota. The caller should refuse changes that
// enlarge it; the store itself does not. It stays true until Bytes falls below Room, so that it
// does not alternate.
func (r *rows) Full() bool { return r.full }

// Room is the size below which a full store is no longer full: 95 % of the quota.
func (r *rows) Room() int64 { return r.options.QuotaBytes - r.options.QuotaBytes/20 }

// resize accounts for a change of size. It runs at every change, not at every
// commit: Full does not depend on how calls are batched.
func (r *rows) resize(by int) {
	r.bytes += int64(by)
	quota := r.options.QuotaBytes
	switch {
	case quota <= 0:
	case r.bytes >= quota:
		r.full = true
	case r.bytes < r.Room():
		r.full = false
	}
}

// account counts a row that was added (more is 1), removed (-1) or replaced (0), and its bytes.
func (r *rows) account(key string, more, bytes int) {
	if key[0] == tableRecords {
		r.records[key[1]] += uint64(more)
		if more != 0 && Space(key[1]) == Keys {
			r.tallies.note(key[2:], more)
		}
		r.taken[key[1]] += int64(bytes)
	}
	r.resize(bytes)
}

// write writes the record of a key, whose row is x; nil: there is none. It returns the key as the row has it.
func (r *rows) write(x *row, space Space, key, value string) string {
	if x != nil {
		r.replace(x, value)
	} else {
		x = r.add(recordKey(space, key), value)
	}
	return x.key[2:]
}

// add, replace and remove are the ways in which records and the machine's rows are written once there is a store.
func (r *rows) add(key, value string) *row {
	x := r.shelf.take(key, value)
	r.list(x)
	r.engine.add(x)
	r.account(key, 1, len(key)+len(value)+rowOverhead)
	r.keepImage(key, "", false)
	return x
}

func (r *rows) replace(x *row, value string) {
	r.account(x.key, 0, len(value)-len(x.value))
	r.keepImage(x.key, x.value, true)
	x.value = value
}

func (r *rows) remove(x *row) {
	if x.key[0] == tableRecords {
		delete(r.found[x.key[1]], x.key[2:])
	} else {
		delete(r.others, x.key)
	}
	r.engine.remove(x)
	r.account(x.key, -1, -len(x.key)-len(x.value)-rowOverhead)
	r.keepImage(x.key, x.value, true)
	r.shelf.release(x)
}

// list makes a row found by its key.
func (r *rows) list(x *row) {
	if x.key[0] == tableRecords {
		r.found[x.key[1]][x.key[2:]] = x
	} else {
		r.others[x.key] = x
	}
}

// load adds a row while a store is restored. Until index, it can be neither read nor written.
func (r *rows) load(key, value string) {
	x := item{key, value}
	if key[0] != tableHistory {
		x = r.shelf.take(key, value).item()
	}
	r.engine.put(x)
	r.account(key, 1, len(key)+len(value)+rowOverhead)
}

// index makes all rows found by their keys. Their number is known by then, so that no map has to grow.
func (r *rows) index() {
	r.engine.flush()
	others := 0
	for _, b := range r.shelf.boards {
		others += len(b)
	}
	for space, n := range r.records {
		r.found[space] = make(map[string]*row, n)
		others -= int(n)
	}
	r.others = make(map[string]*row, others)
	for _, b := range r.shelf.boards {
		for i := range b {
			r.list(&b[i])
		}
	}
}

// putChunk, dropChunk and replaceChunk write the rows of the history.
func (r *rows) putChunk(key, text string) {
	r.engine.put(item{key, text})
	r.engine.flush()
	r.resize(len(key) + len(text) + rowOverhead)
	r.keepImage(key, "", false)
}

func (r *rows) dropChunk(key string) {
	text := r.chunkText(key)
	r.engine.drop(key)
	r.engine.flush()
	r.resize(-len(key) - len(text) - rowOverhead)
	r.keepImage(key, text, true)
}

// replaceChunk gives a chunk another key and text. The size changes once, or a full store would seem to have room in between.
func (r *rows) replaceChunk(from, to, text string) {
	was := r.chunkText(from)
	r.engine.drop(from)
	r.keepImage(from, was, true)
	r.engine.put(item{to, text})
	r.engine.flush()
	r.keepImage(to, "", false)
	r.resize(len(to) + len(text) - len(from) - len(was))
}

// chunkText returns the text of a chunk.
func (r *rows) chunkText(key string) string {
	text, ok := r.engine.get(key)
	if !ok {
		panic("store: a chunk of the history is missing")
	}
	return text
}

func rowKey(table Table, key []byte) string {
	b := make([]byte, 0, 64)
	b = append(b, tableRows, byte(table))
	return string(append(b, key...))
}

func recordKey(space Space, key string) string {
	b := make([]byte, 0, 64)
	b = append(b, tableRecords, byte(space))
	return string(append(b, key...))
}

// Lengths of the keys of chunks; see history.key.
const (
	chunkKeyBytes = 1 + 8
	cutKeyBytes   = chunkKeyBytes + 8
)

func chunkKey(first uint64) string {
	b := make([]byte, 0, chunkKeyBytes)
	b = append(b, tableHistory)
	return string(binary.BigEndian.AppendUint64(b, first))
}
