package store

import "encoding/binary"

// The first byte of a row's key selects one of these tables.
const (
	tableHistory = 'h' // first revision (8 bytes, big-endian; see closedChunkKey) → chunk of events
	tableRecords = 'k' // space, key → record
	tableRows    = 'r' // table, key → row of the state machine
)

// rowOverhead is the estimated memory of a row besides its key and value.
const rowOverhead = 96

// Table identifies a table of rows that belong to the state machine. These rows have no revision or history, and no quota
// restricts writing them. They are part of snapshots and hashes.
type Table byte

// rows holds the current rows of a store, and tracks their number and size.
type rows struct {
	// Newest, if not nil, returns the current value of a state machine row that was last set to row. The result must have the
	// same length, or the length given to [Tx.SetLazy]. It lets the state machine update rows lazily, because snapshots and hashes
	// use this value. Row and Rows call it for a row that was set with SetLazy. See [Tx.SavePreimage].
	Newest func(table Table, key, row string) string

	options      Options
	engine       engine                // orders the leaves of table, and stores the history rows
	table        *rowTable             // stores all rows other than history
	compressor   chunkCompressor       // compresses the history rows
	chunkTails   map[string]chunkParts // the parts of history rows after the first, which engine stores
	bytes        int64                 // see Bytes
	quotaReached bool                  // see Full
	records      [numSpaces]uint64     // how many records each space has
	spaceBytes   [numSpaces]int64      // each space's share of bytes
	snapshots    []*snapshotProgress   // the open snapshots
	prefixCounts prefixCountCache      // cached key counts of prefixes
	closed       bool                  // see Close
}

// Len is the number of records of a space.
func (r *rows) Len(space Space) uint64 {
	if space >= numSpaces {
		return 0
	}
	return r.records[space]
}

// Get returns the current record of a key, and whether it exists. While a batch is open, it sees the batch's writes.
func (r *rows) Get(space Space, key string) (Record, bool) {
	if space >= numSpaces {
		return Record{}, false
	}
	x := r.recordRow(space, key)
	if !x.exists() {
		return Record{}, false
	}
	return mustRecord(key, x.value()), true
}

// recordRow returns the row of a record, or the zero row.
func (r *rows) recordRow(space Space, key string) row {
	return r.table.find(tableRecords, byte(space), key)
}

// Visit calls fn for each current record in a query's range, in key order, until fn returns false. It uses only the query's
// Space, Key and End. The store must not change during the call.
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
	r.ascendTable(first, last, func(x row) bool { return fn(mustRecord(x.key()[2:], x.value())) })
}

// Row returns the value with which a state machine row was last set. After [Tx.SetLazy], it gets the value from Newest.
func (r *rows) Row(table Table, key []byte) (value string, ok bool) {
	if x := r.machineRow(table, key); x.exists() {
		return r.machineValue(x), true
	}
	return "", false
}

// machineValue returns the value of a state machine row, even if the store holds only its length.
func (r *rows) machineValue(x row) string {
	if x.lazyBytes > 0 {
		return r.Newest(Table(x.key()[1]), x.key()[2:], "")
	}
	return x.value()
}

// machineRow returns a row of the state machine, or the zero row.
func (r *rows) machineRow(table Table, key []byte) row {
	return r.table.findBytes(tableRows, byte(table), key)
}

// Rows calls fn for each row of a state machine table, in key order and starting at from, until fn returns false. fn gets the
// values that Row returns, and must not write to the store.
func (r *rows) Rows(table Table, from []byte, fn func(key, value string) bool) {
	r.ascendTable(rowKey(table, from), tableEnd(table), func(x row) bool { return fn(x.key()[2:], r.machineValue(x)) })
}

// RowKeys is like Rows, but does not compute the values.
func (r *rows) RowKeys(table Table, from []byte, fn func(key string) bool) {
	r.ascendTable(rowKey(table, from), tableEnd(table), func(x row) bool { return fn(x.key()[2:]) })
}

// ascendTable is [rowOrder.ascend]. It panics once Close has freed the rows, so that a late read cannot report an empty range.
func (r *rows) ascendTable(from, end string, fn func(row) bool) {
	if r.closed && len(r.snapshots) == 0 {
		panic("store: read after Close")
	}
	r.table.order.ascend(from, end, fn)
}

// ascend calls fn with all rows from a key on, in order, until it returns false. History rows are in their stored form, which may
// be compressed or continue in chunkTails. fn must not write.
func (r *rows) ascend(from string, fn func(key, value string) bool) {
	more := true
	if from < firstRowKey {
		r.engine.ascend(from, firstRowKey, func(x dbItem) bool {
			r.engine.examined++
			more = fn(x.key, x.value)
			return more
		})
	}
	if more {
		r.ascendTable(max(from, firstRowKey), endRowKey, func(x row) bool { return fn(x.key(), x.value()) })
	}
}

// Examined counts the rows and the events that this Store has read in order, which is the work of all its scans. A lookup of one key
// does not count. The count is not part of the replicated state.
func (r *rows) Examined() uint64 { return r.engine.examined }

// Bytes returns the size of the state: the keys and values of all rows, plus 96 bytes per row. It depends only on the state, so
// all replicas agree on it.
func (r *rows) Bytes() int64 { return r.bytes }

// Full reports whether the state has reached its quota. The store does not enforce the quota; the caller should reject changes
// that enlarge the state. To avoid flapping, Full stays true until Bytes falls below ResumeBytes.
func (r *rows) Full() bool { return r.quotaReached }

// ResumeBytes returns the size below which a full store stops being full: 95% of the quota.
func (r *rows) ResumeBytes() int64 { return r.options.QuotaBytes - r.options.QuotaBytes/20 }

// resize adjusts the size of the state and updates Full. It runs at every change rather than at commit, so that Full does not
// depend on how calls are batched.
func (r *rows) resize(by int) {
	r.bytes += int64(by)
	quota := r.options.QuotaBytes
	switch {
	case quota <= 0:
	case r.bytes >= quota:
		r.quotaReached = true
	case r.bytes < r.ResumeBytes():
		r.quotaReached = false
	}
}

// account updates the counters for a row that was added (more is 1), removed (-1) or replaced (0), and whose size changed by
// bytes.
func (r *rows) account(key string, more, bytes int) {
	if key[0] == tableRecords {
		r.records[key[1]] += uint64(more)
		if more != 0 && Space(key[1]) == Keys {
			r.prefixCounts.adjust(key[2:], more)
		}
		r.spaceBytes[key[1]] += int64(bytes)
	}
	r.resize(bytes)
}

// write stores and returns a record or a state machine row. The first keyBytes of data are the key, and the rest is the value. old is
// the key's existing row, or the zero row.
func (r *rows) write(old row, data []byte, keyBytes int) row {
	if old.exists() {
		r.account(old.key(), 0, len(data)-keyBytes-old.valueBytes())
		r.saveRowPreimage(old, true)
		return r.table.replace(old, data)
	}
	x := r.table.add(data, keyBytes)
	r.account(x.key(), 1, len(data)+rowOverhead)
	r.saveRowPreimage(x, false)
	return x
}

// writeLazy is like write, but stores only the length of the value, and does not save the old value for snapshots.
func (r *rows) writeLazy(x row, key []byte, valueBytes int) {
	if !x.exists() {
		x = r.table.add(key, len(key))
		r.account(x.key(), 1, len(key)+valueBytes+rowOverhead)
		r.saveRowPreimage(x, false)
	} else {
		r.account(x.key(), 0, valueBytes-x.valueBytes())
	}
	if x.value() != "" {
		r.table.replace(x, key)
	}
	r.table.blocks.setLazyBytes(x.slot, valueBytes)
}

// remove deletes an existing row.
func (r *rows) remove(x row) {
	r.account(x.key(), -1, -len(x.key())-x.valueBytes()-rowOverhead)
	r.saveRowPreimage(x, true)
	r.table.remove(x.slot)
}

// putChunk stores a closed history chunk, which consists of parts followed by plain. It keeps no reference to plain, and returns
// the stored form of the first part.
func (r *rows) putChunk(key string, parts chunkParts, plain []byte) (stored string) {
	r.resize(len(key) + parts.bytes + len(plain) + rowOverhead)
	if parts.bytes > 0 {
		parts.push(string(plain))
		stored = parts.pop()
	} else {
		stored = r.compressor.tryCompress(plain)
	}
	if stored == "" {
		stored, parts = splitOverhang(string(plain))
	}
	r.insertChunk(key, stored, parts)
	return stored
}

func (r *rows) dropChunk(key string) { r.resize(-len(key) - r.removeChunk(key) - rowOverhead) }

// replaceChunk replaces a history chunk with a new key and contents. It changes the size in one step, so that a full store does
// not briefly appear to have space.
func (r *rows) replaceChunk(from, to, head string, tail chunkParts) {
	was := r.removeChunk(from)
	r.insertChunk(to, head, tail)
	r.resize(len(to) + len(head) + tail.bytes - len(from) - was)
}

// insertChunk adds a history row. The caller adjusts the size of the state.
func (r *rows) insertChunk(key, stored string, tail chunkParts) {
	r.engine.put(key, stored)
	if tail.bytes > 0 {
		r.chunkTails[key] = tail
	}
	r.savePreimage(key, "", false)
}

// removeChunk deletes a history row, and returns the plain size of its chunk. The caller adjusts the size of the state.
func (r *rows) removeChunk(key string) (bytes int) {
	stored, tail := r.storedChunk(key)
	r.savePreimage(key, stored, true)
	r.engine.drop(key)
	delete(r.chunkTails, key)
	return len(r.compressor.text(stored)) + tail.bytes
}

// storedChunk returns the first part of a closed history chunk, which may be compressed, and its other parts.
func (r *rows) storedChunk(key string) (stored string, tail chunkParts) {
	stored, ok := r.engine.get(key)
	if !ok {
		panic("store: a chunk of the history is missing")
	}
	return stored, r.chunkTails[key]
}

// tailOf returns the parts that follow the stored value of a row, or nil if there are none.
func (r *rows) tailOf(key string) *chunkParts {
	if key[0] != tableHistory || r.chunkTails[key].bytes == 0 {
		return nil
	}
	return new(r.chunkTails[key])
}

func rowKey(table Table, key []byte) string {
	b := make([]byte, 0, 64)
	b = append(b, tableRows, byte(table))
	return string(append(b, key...))
}

// tableEnd returns the first key after all rows of a state machine table.
func tableEnd(table Table) string { return string([]byte{tableRows, byte(table) + 1}) }

func recordKey(space Space, key string) string {
	b := make([]byte, 0, 64)
	b = append(b, tableRecords, byte(space))
	return string(append(b, key...))
}

// The lengths of history chunk keys; see closedChunkKey.
const (
	chunkKeyBytes          = 1 + 8
	truncatedChunkKeyBytes = chunkKeyBytes + 8
)

func chunkKey(first uint64) string {
	b := make([]byte, 0, chunkKeyBytes)
	b = append(b, tableHistory)
	return string(binary.BigEndian.AppendUint64(b, first))
}
