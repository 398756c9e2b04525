package wal

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
)

const (
	segmentSuffix = ".wal"
	lockName      = "LOCK"
)

// segment is a file of the log.
type segment struct {
	number   uint64
	size     int64
	maxIndex uint64 // the highest entry index in the segment, or 0 if it has no entries
}

func segmentName(number uint64) string {
	return fmt.Sprintf("%016x%s", number, segmentSuffix)
}

// parseSegmentName is the inverse of segmentName, and reports whether the name is valid.
func parseSegmentName(name string) (number uint64, ok bool) {
	hex, ok := strings.CutSuffix(name, segmentSuffix)
	if !ok {
		return 0, false
	}
	number, err := strconv.ParseUint(hex, 16, 64)
	return number, err == nil && number > 0 && segmentName(number) == name
}

// nextSegmentSize returns the usual size of the next segment.
func (l *Log) nextSegmentSize() int64 {
	if len(l.segments) == 0 {
		return min(l.segmentBytes, firstSegmentBytes)
	}
	return min(l.segmentBytes, max(firstSegmentBytes, 2*l.segments[len(l.segments)-1].size))
}

// segmentSizeFor returns the size that the next segment must have to hold need bytes after its header.
func (l *Log) segmentSizeFor(need int) int64 {
	return max(l.nextSegmentSize(), minSegmentSizeFor(need))
}

// minSegmentSizeFor returns the size of the smallest segment that holds need bytes after its header.
func minSegmentSizeFor(need int) int64 {
	return max(MinSegment, int64(maxSegmentHeaderFrameBytes+need+endFrameBytes+frameAlign-1)/frameAlign*frameAlign)
}

// completeNextSegment extends the next segment to its full size. On a full disk, a shorter segment is accepted if it holds need
// bytes.
func (l *Log) completeNextSegment(need int) error {
	if l.preallocPaused && l.next.size >= minSegmentSizeFor(need) {
		return nil
	}
	size := l.segmentSizeFor(need)
	err := l.preallocateNow(size)
	if !isNoSpace(err) {
		return err
	}
	l.noSpace, l.preallocPaused = true, true
	if l.next.size >= minSegmentSizeFor(need) {
		return nil
	}
	return fmt.Errorf("%w of %d bytes; the batch was not written: free disk space and restart the node: %w", ErrNoSpace, size, err)
}

// rotate makes the preallocated segment active, with space for a frame of need bytes. The order of the steps ensures that a
// segment with its final name is complete, and that a missing successor is detected.
func (l *Log) rotate(need int) error {
	// 1. Make the old segment durable.
	if err := l.sync(); err != nil {
		return err
	}

	// 2. Extend the new segment to its full size.
	if err := l.completeNextSegment(need); err != nil {
		return err
	}
	size := l.next.size

	// 3. Write the new segment's header, and make the file durable under its final name.
	h := segmentHeader{
		number: 1, size: size, identity: l.identity,
		previousEnd: l.writeOffset, previousCRC: l.prevHeaderCRC,
		base: l.base, lastIndex: l.last, state: l.state,
	}
	if n := len(l.segments); n > 0 {
		h.number = l.segments[n-1].number + 1
	}
	frame := h.encode(make([]byte, headerBytes, maxSegmentHeaderFrameBytes))
	payload := len(frame) - headerBytes
	frame = pad(frame)
	first := fillFrameHeader(frame, payload, 0, 0, l.nextSeq, 0)
	path := filepath.Join(l.dir, segmentName(h.number))
	if _, err := l.next.file.WriteAt(frame, 0); err != nil {
		return fmt.Errorf("wal: create segment %s: %w", path, err)
	}
	l.stats.Syncs++
	if err := l.next.file.Sync(); err != nil {
		return fmt.Errorf("wal: create segment %s: %w", path, err)
	}
	if err := l.fs.Rename(l.preallocPath(), path); err != nil {
		return fmt.Errorf("wal: create segment %s: %w", path, err)
	}
	if err := l.fs.SyncDir(l.dir); err != nil {
		return fmt.Errorf("wal: create segment %s: %w", path, err)
	}
	// Reopen the file, because the old handle would show the temporary name in errors.
	file, err := l.fs.Open(path)
	if err != nil {
		return fmt.Errorf("wal: create segment %s: %w", path, err)
	}
	err = l.next.file.Close()
	l.next = preallocatedSegment{file: file}
	if err != nil {
		return fmt.Errorf("wal: create segment %s: %w", path, err)
	}

	// 4. Record in the old segment that it has a successor, before anything is logged in the new segment.
	if l.file != nil {
		if err := l.writeEndFrame(h.number); err != nil {
			return err
		}
		if err := l.file.Close(); err != nil {
			return fmt.Errorf("wal: cannot close a full segment: %w", err)
		}
	}

	// 5. Make the new segment active.
	l.segments = append(l.segments, segment{number: h.number, size: size})
	l.file, l.next = l.next.file, preallocatedSegment{}
	l.writeOffset, l.durableOffset = int64(len(frame)), int64(len(frame))
	l.salt, l.prevHeaderCRC, l.nextSeq = first.payloadCRC, first.headerCRC, l.nextSeq+1
	l.sealed = true
	l.stats.Frames++
	l.stats.Written += uint64(len(frame))
	return nil
}

// writeEndFrame ends the active segment with a frame that names the next segment. The frames in the next segment do not depend
// on the end frame.
func (l *Log) writeEndFrame(number uint64) error {
	var frame [headerBytes + segmentEndBytes]byte
	frame[headerBytes] = kindSegmentEnd
	le.PutUint64(frame[headerBytes+8:], number)
	fillFrameHeader(frame[:], segmentEndBytes, l.salt, l.prevHeaderCRC, l.nextSeq, l.writeOffset)
	if _, err := l.file.WriteAt(frame[:], l.writeOffset); err != nil {
		return fmt.Errorf("wal: cannot finish a full log segment: %w", err)
	}
	l.stats.Syncs++
	if err := l.file.Sync(); err != nil {
		return fmt.Errorf("wal: cannot finish a full log segment: %w", err)
	}
	return nil
}

// pad adds zeros up to the alignment of frames.
func pad(frame []byte) []byte {
	for len(frame)%frameAlign != 0 {
		frame = append(frame, 0)
	}
	return frame
}
