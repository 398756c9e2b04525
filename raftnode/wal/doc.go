// Package wal is the log of one Raft group on disk.
//
// Everything that [Log.Append] acknowledged with Sync survives any crash. If a
// flipped bit, a zeroed sector, or a truncated or missing file has destroyed a
// part of it, [Open] returns an error. It never returns a log that silently lacks
// an acknowledged entry.
//
// Two things are not guaranteed. Damage of the last acknowledged frame is not
// found while nothing was written after it, because it looks like a write that a
// power cut interrupted. [Log.Seal], called when the log is idle, closes this gap
// with an empty frame. And a log cannot know that its whole directory was removed
// or replaced by an older copy; [Contents.New] shows the caller a removed one.
//
// # Why not an existing log
//
// Existing logs lose acknowledged entries silently: one drops synced entries
// after some single flipped bits and after every zeroed sector, one has no
// checksums, one drops the damaged tail. In this log, each frame records up to
// which offset the file was already durable. This distinguishes corruption, for
// which Open returns an error, from a torn write, which it cuts off. The tests
// enumerate truncations, flipped bits, zeroed sectors and crash points.
//
// # Files
//
// A directory holds segments 0000000000000001.wal, 0000000000000002.wal and so
// on, a file next.tmp that becomes the next segment, and LOCK. The first segment has
// 1 MiB, and each next one twice as much, up to [Options.SegmentBytes]. A segment has its
// full size before it gets its name: while the segment before it fills, zeros are
// written to next.tmp step by step, beside the appends ([Options.Background]). So
// a full disk is noticed a ninth of a segment ahead ([Stats.NoSpace]), appending
// changes no metadata, and a segment shorter than its recorded size is damaged.
//
// A segment is a sequence of frames. Each starts at a multiple of 8 bytes, and is
// padded with zeros:
//
//	 0  magic           4 bytes
//	 4  payload length  4
//	 8  payload check   4  CRC32C of payload and padding, continued from the header check of the frame before
//	12  header check    4  CRC32C of the other header bytes, continued from the segment's salt
//	16  sequence        8  rises by 1 with each frame
//	24  durable         8  up to this offset, the file was durable when the frame was written
//	32  payload
//
// All integers are little-endian. The salt is the payload check of a segment's
// first frame. It depends on everything logged before, so no client can create an
// entry whose bytes look like a frame. Seal writes frames with an empty payload.
// The kinds of payload are in record.go.
//
// # Recovery
//
//  1. Segments are read in order. Each begins with a head, which records where
//     the segment before it ended, and repeats the state and the mark.
//  2. Frames are read until a check fails. In a segment that has a successor, this
//     is corruption unless the recorded end was reached.
//  3. In the last segment, the rest is searched for frames. If one of them records
//     that the damaged bytes were durable, this is corruption: Open returns a
//     [CorruptError] and changes nothing.
//  4. Otherwise the rest is a torn write, which was never acknowledged. It is
//     overwritten with zeros, so that no part of it can look like a frame later.
//  5. Bytes that may not be durable are written again and synced before Open
//     returns: after a failed sync in an earlier process, the page cache may have
//     bytes that never reached the disk.
package wal
