// Package wal is the write-ahead log of one Raft group.
//
// Everything that [Log.Append] acknowledged with Sync survives any crash. If a flipped bit, a zeroed sector, or a truncated or
// missing file has destroyed part of the log, [Open] returns an error. Open never returns a log that silently lacks an
// acknowledged entry.
//
// Two things are not guaranteed. Corruption of the last acknowledged frame is not detected until something is written after that
// frame, because it looks like a write that a power failure interrupted. [Log.Seal], called when the log is idle, closes this
// gap with an empty frame. And a log cannot detect that its whole directory was removed or replaced by an older copy;
// [Contents.New] lets the caller detect a removed directory.
//
// # Why not an existing log
//
// Existing logs lose acknowledged entries silently: one drops synced entries after some single flipped bits and after every
// zeroed sector, one has no checksums, and one drops the corrupt tail. In this log, each frame records up to which offset the
// file was already durable. That offset distinguishes corruption, for which Open returns an error, from a torn write, which Open
// discards. The tests enumerate truncations, flipped bits, zeroed sectors and crash points.
//
// # Files
//
// A directory holds segments 0000000000000001.wal, 0000000000000002.wal and so on, a file next.tmp that becomes the next
// segment, and LOCK. The first segment has 8 MiB, and each further segment doubles in size, up to [Options.SegmentBytes]. A
// segment is preallocated before it gets its name: while the active segment fills, zeros are written to next.tmp in steps, in
// the background ([Options.Background]). So appending changes no file metadata, and a segment shorter than its recorded size is
// corrupt. A full disk is noticed while the two files still have 8 MiB of space ([Stats.NoSpace], [Log.Reserve]). The part of
// next.tmp that exists by then becomes a shorter segment.
//
// A segment is a sequence of frames. Each frame starts at a multiple of 8 bytes, and is padded with zeros:
//
//	 0  magic           4 bytes
//	 4  payload length  4
//	 8  payload CRC     4  CRC32C of payload and padding, seeded with the header CRC of the previous frame
//	12  header CRC      4  CRC32C of the other header bytes, seeded with the segment's salt
//	16  sequence        8  increases by 1 with each frame
//	24  durable offset  8  up to this offset, the file was durable when the frame was written
//	32  payload
//
// All integers are little-endian. The salt is the payload CRC of a segment's first frame. The salt depends on everything logged
// before, so no client can create an entry whose bytes look like a frame. Seal writes frames with an empty payload. The kinds of
// payload are in record.go.
//
// # Recovery
//
//  1. Segments are read in order. Each begins with a segment header, which records where the previous segment ended, and repeats
//     the hard state and the snapshot marker.
//  2. Frames are read until a check fails. In a segment that has a successor, a failure before the recorded end is corruption.
//  3. In the last segment, the remaining bytes are searched for frames. If such a frame records that the invalid bytes were
//     durable, the log is corrupt: Open returns a [CorruptError] and changes nothing.
//  4. Otherwise the remaining bytes are a torn write, which was never acknowledged. They are overwritten with zeros, so that no
//     part of them can look like a frame later.
//  5. Bytes that may not be durable are written again and synced before Open returns: after a failed sync in an earlier process,
//     the page cache may hold bytes that never reached the disk.
//
// Open holds one frame in memory at a time. It returns the entries without their data, which [Log.Read] reads on demand.
package wal
