package wal

import (
	"errors"
	"fmt"
)

// Sentinel errors, to be tested with errors.Is.
var (
	// ErrClosed is returned by all methods after Close.
	ErrClosed = errors.New("wal: the log is closed")

	// ErrIdentity is wrapped by Open for the log of another group or cluster.
	ErrIdentity = errors.New("wal: the log belongs to another group or cluster")

	// ErrInvalid is wrapped for an invalid batch, snapshot marker or option. Nothing was written. Like every error of a Log, it
	// makes all later calls fail, because the caller has lost track of the log's contents.
	ErrInvalid = errors.New("wal: invalid batch")

	// ErrNoSpace is wrapped if the disk has no space for another segment. No part of the batch was written. Everything
	// acknowledged is safe, and the log can be opened again when there is space.
	ErrNoSpace = errors.New("wal: no disk space left for a new segment")

	// errVersion is wrapped for a segment in a newer format than this binary reads.
	errVersion = errors.New("wal: unknown format")
)

// CorruptError says that durable bytes of a file are corrupt, so acknowledged
// entries may be lost. Nothing was changed.
type CorruptError struct {
	File   string
	Offset int64 // byte in the file
	Reason string
}

// Error returns what is wrong, where, and what to do about it.
func (e *CorruptError) Error() string {
	return fmt.Sprintf(
		"wal: %s is corrupt at byte %d: %s; acknowledged entries may be lost, so the log was not opened and nothing was changed. "+
			"Keep the directory for inspection; restore it from an intact copy of this node's latest state, or start the node with an empty directory and run: conch members replace NAME. Do not truncate or delete the file to bypass this error",
		e.File, e.Offset, e.Reason)
}
