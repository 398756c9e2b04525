package store

// A restore drops the history, and keeps only the past holders of locks that it finds there (Tx.Jump). A backup therefore omits the
// events of keys and elections, which can be over 99 % of the state.
//
// An event's revision follows from its position, so each revision needs an event. A revision without an event of a lock gets a
// placeholder: it creates and deletes the election placeholderName. That pair agrees with every state, whereas an event with an emptied
// value would contradict its record, and Store.Check would reject the backup.

// placeholderName is not the name of any election, because names contain no zero byte.
const placeholderName = "\x00"

// SnapshotForBackup is like [Store.Snapshot], but the closed chunks of the history keep only the events of locks and their holders.
// A store that is restored from the result must call [Tx.Jump] before it serves reads or watches.
func (s *Store) SnapshotForBackup() *Snapshot {
	w := s.Snapshot()
	w.lockEventsOnly = true
	return w
}

// appendLockEvents appends a chunk with the same revisions as the chunk of r, but only with the events of locks and their holders.
func appendLockEvents(b []byte, r eventReader) []byte {
	begun := r.revision // the newest revision whose first event is appended, or was truncated
	var e Event
	for more := r.next(&e); more; {
		revision, millis, start := e.Revision(), e.Millis, len(b)
		for ; more && e.Revision() == revision; more = r.next(&e) {
			if e.Space == Locks || e.Space == Holders {
				b = appendEvent(b, nil, revision != begun, &e)
				begun = revision
			}
		}
		if len(b) == start {
			b = appendPlaceholder(b, revision != begun, revision, millis)
		}
	}
	if r.corrupt {
		panic("store: a chunk of the history cannot be decoded")
	}
	return b
}

// appendPlaceholder appends two events that together change nothing. first tells whether they begin their revision.
func appendPlaceholder(b []byte, first bool, revision uint64, millis int64) []byte {
	created := Record{Key: placeholderName, Create: revision, Mod: revision, Version: 1}
	b = appendEvent(b, nil, first, &Event{Space: Elections, Record: created, Millis: millis})
	deleted := Record{Key: placeholderName, Mod: revision}
	return appendEvent(b, nil, false, &Event{Space: Elections, Deleted: true, Record: deleted, Prev: created})
}
