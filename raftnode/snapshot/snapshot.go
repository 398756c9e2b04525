package snapshot

import "fmt"

// BlockBytes is the size of a block, which has one checksum.
const BlockBytes = 64 << 10

// MaxConfBytes is the maximum size of Meta.Conf.
const MaxConfBytes = 1 << 20

// Meta identifies the state in a snapshot.
type Meta struct {
	Index   uint64 // the last entry applied to the state
	Term    uint64 // the term of the entry at Index
	Conf    []byte // the membership at Index, or a description of a backup: opaque, at most MaxConfBytes; an empty one is read back as nil
	Cluster uint64 // the cluster's ID
	Group   uint64 // the Raft group's ID
}

func (m *Meta) validate() error {
	if len(m.Conf) > MaxConfBytes {
		return fmt.Errorf("snapshot: membership record too large: %d bytes (limit %d); nothing was written", len(m.Conf), MaxConfBytes)
	}
	return nil
}

// Info describes a snapshot file, as parsed from its name.
type Info struct {
	Name  string // base name
	Index uint64
	Term  uint64
}

// CorruptError says that a snapshot or backup is corrupt or incomplete.
type CorruptError struct {
	File   string
	Offset int64 // byte in the file
	Reason string
	remedy string
}

// Error returns what is wrong, where, and what to do about it.
func (e *CorruptError) Error() string {
	return fmt.Sprintf("snapshot: %s is corrupt at byte %d: %s; it was not used and nothing was changed. %s",
		e.File, e.Offset, e.Reason, e.remedy)
}
