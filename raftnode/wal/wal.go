package wal

// Limits of a batch and of segments. Beyond them, Append and Open return an error.
const (
	MaxStateBytes = 4 << 10  // of Batch.State
	MaxFrameBytes = 64 << 20 // of a whole batch, including 16 bytes for each entry
	MinSegment    = 16 << 10 // of Options.SegmentBytes
	MaxSegment    = 1 << 30
)

// DefaultSegmentBytes is the default size to which segment files grow.
const DefaultSegmentBytes = 64 << 20

// firstSegment is the size of the first segment, so that a log with few entries takes little room.
const firstSegment = 1 << 20

// Entry is an entry of the Raft log.
type Entry struct {
	Index uint64 // from 1
	Term  uint64
	Type  uint8  // opaque
	Data  []byte // opaque; an empty slice is read back as nil
}

// Mark records that a snapshot at Index, whose entry has Term, is durable. The zero
// value is no mark.
type Mark struct {
	Index, Term uint64
}

// Batch is what Append logs atomically: after a crash, the log has all of it or
// nothing.
type Batch struct {
	// State replaces the hard state; nil keeps it. It is opaque and has at most
	// MaxStateBytes.
	State []byte

	// Mark, if not zero, is applied before the entries, as Log.Mark does.
	Mark Mark

	// Entries have consecutive indexes above the mark, and leave no gap to the
	// log. They replace entries with the same indexes, and all after these.
	Entries []Entry

	// Sync makes this batch, and all before it, durable before Append returns.
	Sync bool
}

// Options configure a log. The zero value is good for production.
type Options struct {
	// SegmentBytes is the size to which segment files grow, MinSegment to
	// MaxSegment; 0: DefaultSegmentBytes. The first has at most 1 MiB, and each
	// next one twice as much. A segment is larger if one batch needs it. The
	// value may change between two calls of Open.
	SegmentBytes int64

	// Identity identifies the group. It is stored in every segment, and Open
	// refuses a log with a different one (ErrIdentity). 0 is a valid identity.
	Identity uint64

	// Background runs work that prepares the next segment beside the appends. It
	// may also run it later, or never. Nil: the work runs during Append, which
	// then sometimes takes a few milliseconds longer.
	Background func(work func())
}

// Contents is what Open found.
type Contents struct {
	State          []byte  // the last hard state; nil: none was logged
	Base, BaseTerm uint64  // the last mark; 0, 0: none
	Entries        []Entry // without a gap, from Base+1 or earlier on
	Torn           int64   // size of an incomplete write that was cut off; it was never acknowledged
	New            bool    // there was no log, and Open created one
}

// Stats describes the content of a log and what it did since Open.
type Stats struct {
	Base     uint64 // the mark
	Segments int    // number of files, without the prepared one
	Bytes    int64  // size of all files, including what is written of the prepared one
	Active   int64  // size of the file that is appended to
	Frames   uint64 // written since Open
	Written  uint64 // bytes of these frames
	Syncs    uint64 // since Open

	// NoSpace is set if the disk was full when the next segment was last
	// prepared. Appends work until the active segment is full, and then fail.
	// The log tries again in Retry.
	NoSpace bool
}
