package wal

// Limits of a batch and of segments. Beyond them, Append and Open return an error.
const (
	MaxStateBytes = 4 << 10  // the maximum size of Batch.State
	MaxFrameBytes = 64 << 20 // the maximum size of a whole batch, including 16 bytes for each entry
	MinSegment    = 16 << 10 // the minimum of Options.SegmentBytes
	MaxSegment    = 1 << 30
)

// DefaultSegmentBytes is the default size to which segment files grow.
const DefaultSegmentBytes = 64 << 20

// reserveBytes is how much can at least be appended after a full disk is noticed, unless segments are smaller than twice this
// size. The reserve consists of the free part of the active segment and the preallocated part of the next segment.
const reserveBytes = 8 << 20

// firstSegmentBytes is the size of the first segment, which holds the reserve of a new log.
const firstSegmentBytes = reserveBytes

// Entry is an entry of the Raft log.
type Entry struct {
	Index uint64 // starts at 1
	Term  uint64
	Type  uint8  // not interpreted by the log
	Data  []byte // not interpreted by the log; an empty slice is read back as nil
}

// Mark is a snapshot marker: it records that the snapshot at Index and Term is durable. The zero value means no marker.
type Mark struct {
	Index, Term uint64
}

// Batch is what Append logs atomically: after a crash, the log has all of it or
// nothing.
type Batch struct {
	// State replaces the hard state; nil keeps it. It is opaque and has at most
	// MaxStateBytes.
	State []byte

	// Mark, if not zero, is a snapshot marker that is applied before the entries, as by Log.Mark.
	Mark Mark

	// Entries have consecutive indexes above the snapshot marker, and must not leave a gap in the log. They replace all existing
	// entries from their first index on.
	Entries []Entry

	// Sync makes this batch, and all before it, durable before Append returns.
	Sync bool
}

// Options configure a log. The zero value is good for production.
type Options struct {
	// SegmentBytes is the maximum size of a segment file, between MinSegment and MaxSegment; 0 selects DefaultSegmentBytes. The
	// first segment has at most 8 MiB, and each further segment doubles in size. A segment is smaller if the disk is full. If a
	// batch or a reservation does not fit, the segment has up to twice the required size. The value may change between two calls of Open.
	SegmentBytes int64

	// Identity identifies the Raft group. It is stored in every segment, and Open rejects a log with a different identity
	// (ErrIdentity). 0 is a valid identity.
	Identity uint64

	// Background runs the preallocation of the next segment concurrently with appends. It may also run the work later, or never.
	// If Background is nil, the work runs during Append, which then sometimes takes a few milliseconds longer.
	Background func(work func())
}

// Contents is the data that Open recovered from the log.
type Contents struct {
	State          []byte        // the last hard state, or nil if none was logged
	Base, BaseTerm uint64        // the index and term of the last snapshot marker, or zeros
	Entries        []StoredEntry // consecutive entries, starting at Base+1 or earlier
	Torn           int64         // size of an incomplete write that was cut off; it was never acknowledged
	New            bool          // there was no log, and Open created one
}

// Stats holds the size of a log, and counters since Open.
type Stats struct {
	Base     uint64 // the index of the last snapshot marker
	Segments int    // the number of segment files, without the preallocated file
	Bytes    int64  // the total size of all files, including the preallocated file
	Active   int64  // the size of the active segment
	Frames   uint64 // frames written since Open
	Written  uint64 // bytes of frames written since Open
	Syncs    uint64 // file syncs since Open

	// NoSpace is set if the last preallocation step failed because the disk is full. Appends work until the preallocated space
	// is used up, and then fail. Retry resumes preallocation.
	NoSpace bool
}
