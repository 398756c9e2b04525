package wal

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path/filepath"

	"github.com/conch-lock/conch/raftnode/disk"
)

// recovery reads a log from disk.
type recovery struct {
	*Log
	entries   []Entry
	tornBytes int64
	buf       []byte // the segment being read
}

// segmentInfo is the path and the decoded header of a segment file.
type segmentInfo struct {
	path   string
	head   segmentHeader
	header frameHeader // the header of the frame that contains head
}

// frameFault says why there is no valid frame at an offset.
type frameFault struct {
	reason            string
	definitelyCorrupt bool // a torn write cannot cause this fault
}

// run reads the segments with the given numbers, oldest first, and makes the last segment active.
func (r *recovery) run(numbers []uint64) error {
	all := make([]segmentInfo, len(numbers))
	for i, number := range numbers {
		o, err := r.readSegmentHeader(number)
		if err != nil {
			return err
		}
		all[i] = o
	}
	r.base, r.last, r.first = all[0].head.base, all[0].head.lastIndex, all[0].head.lastIndex+1
	for i := range all {
		if err := r.readSegment(all, i); err != nil {
			return err
		}
	}
	if r.last > r.base.Index && r.first > r.base.Index+1 {
		return &CorruptError{
			File: filepath.Join(r.dir, segmentName(numbers[0]-1)),
			Reason: fmt.Sprintf("the file is missing: this or an earlier segment had entries %d to %d, and the last snapshot is at %d",
				r.base.Index+1, r.first-1, r.base.Index),
		}
	}
	return nil
}

// readSegmentHeader reads the first frame of a segment.
func (r *recovery) readSegmentHeader(number uint64) (segmentInfo, error) {
	o := segmentInfo{path: filepath.Join(r.dir, segmentName(number))}
	file, err := r.fs.Open(o.path)
	if err != nil {
		return o, fmt.Errorf("wal: %w", err)
	}
	defer file.Close()
	size, err := file.Size()
	if err != nil {
		return o, fmt.Errorf("wal: cannot get the size of %s: %w", o.path, err)
	}
	p := make([]byte, min(size, (maxSegmentHeaderFrameBytes+frameAlign-1)/frameAlign*frameAlign))
	if err := readFull(file, p, o.path); err != nil {
		return o, err
	}
	bad := &CorruptError{File: o.path, Reason: "checksum mismatch in the segment header"}
	var ok bool
	o.header, ok = parseHeader(p, 0)
	if !ok || o.header.length > len(p)-headerBytes || frameSize(o.header.length) > len(p) {
		return o, bad
	}
	payload := p[headerBytes : headerBytes+o.header.length]
	if crc32.Checksum(p[headerBytes:frameSize(o.header.length)], castagnoli) != o.header.payloadCRC {
		return o, bad
	}
	o.head, err = decodeSegmentHeader(payload)
	if err != nil {
		if errors.Is(err, errVersion) {
			return o, fmt.Errorf("%w in %s", err, o.path)
		}
		return o, &CorruptError{File: o.path, Reason: err.Error()}
	}
	switch {
	case o.head.identity != r.identity:
		return o, fmt.Errorf("%w: %s has the log ID %#x, expected %#x; nothing was changed",
			ErrIdentity, o.path, o.head.identity, r.identity)
	case o.head.number != number:
		return o, &CorruptError{
			File:   o.path,
			Reason: fmt.Sprintf("the file contains segment %d, which does not match its name", o.head.number),
		}
	case size < o.head.size:
		return o, &CorruptError{File: o.path, Offset: size, Reason: fmt.Sprintf("the file is truncated: it had %d bytes", o.head.size)}
	}
	return o, nil
}

// readSegment reads the frames of segment i. Every segment but the last must be
// intact up to the end that its successor records.
func (r *recovery) readSegment(all []segmentInfo, i int) error {
	o, last := all[i], i == len(all)-1
	file, err := r.fs.Open(o.path)
	if err != nil {
		return fmt.Errorf("wal: %w", err)
	}
	defer func() {
		if r.file != file {
			file.Close()
		}
	}()
	if int64(cap(r.buf)) < o.head.size {
		r.buf = make([]byte, o.head.size)
	}
	data := r.buf[:o.head.size]
	if err := readFull(file, data, o.path); err != nil {
		return err
	}

	// 1. Check the segment header against the previous segments.
	r.segments = append(r.segments, segment{number: o.head.number, size: o.head.size})
	if o.head.state != nil || i > 0 {
		r.state = o.head.state
	}
	if i > 0 && (o.header.seq != r.nextSeq || o.head.base != r.base || o.head.lastIndex != r.last || !bytes.Equal(o.head.state, r.state)) {
		return &CorruptError{File: o.path, Reason: "the segment header does not match the end of the previous segment"}
	}
	r.salt, r.prevHeaderCRC, r.nextSeq = o.header.payloadCRC, o.header.headerCRC, o.header.seq+1
	r.writeOffset = int64(frameSize(o.header.length))
	r.durableOffset = r.writeOffset
	r.sealed = true

	// 2. Read the frames.
	end := o.head.size
	if !last {
		end = all[i+1].head.previousEnd
		if end < r.writeOffset || end > o.head.size {
			return &CorruptError{File: all[i+1].path, Reason: "the segment header records an invalid end for the previous segment"}
		}
	}
	bad, err := r.readFrames(o, data[:end], last)
	if err != nil {
		return err
	}

	// 3. Check the bytes after the last valid frame.
	switch {
	case last:
		r.file = file
		return r.repairTail(o, data, bad)
	case bad != nil:
		return &CorruptError{File: o.path, Offset: r.writeOffset, Reason: bad.reason}
	case r.prevHeaderCRC != all[i+1].head.previousCRC:
		return &CorruptError{File: o.path, Offset: r.writeOffset, Reason: "the next segment expects a different last frame"}
	case i == len(all)-2:
		return r.repairEndFrame(file, data, all[i+1].head.number)
	}
	return nil
}

// readFrames replays the frames from writeOffset on, until data ends or a frame is invalid.
func (r *recovery) readFrames(o segmentInfo, data []byte, last bool) (*frameFault, error) {
	for r.writeOffset < int64(len(data)) {
		h, payload, bad := r.readFrame(data[r.writeOffset:])
		if bad != nil {
			return bad, nil
		}
		if len(payload) > 0 && payload[0] == kindSegmentEnd {
			if !last || len(payload) != segmentEndBytes {
				return &frameFault{reason: "the end-of-segment frame is in the middle of the segment", definitelyCorrupt: true}, nil
			}
			return nil, &CorruptError{
				File:   filepath.Join(r.dir, segmentName(le.Uint64(payload[8:]))),
				Reason: fmt.Sprintf("the file is missing: %s records at byte %d that the log continues in it", o.path, r.writeOffset),
			}
		}
		if err := r.replay(payload); err != nil {
			return nil, &CorruptError{File: o.path, Offset: r.writeOffset, Reason: err.Error()}
		}
		r.durableOffset = max(r.durableOffset, h.durableOffset)
		r.writeOffset += int64(frameSize(h.length))
		r.prevHeaderCRC, r.nextSeq = h.headerCRC, r.nextSeq+1
		r.sealed = h.length == 0
	}
	return nil, nil
}

// readFrame decodes and verifies the frame at the start of p, which is at writeOffset in the segment.
func (r *recovery) readFrame(p []byte) (h frameHeader, payload []byte, bad *frameFault) {
	h, ok := parseHeader(p, r.salt)
	switch {
	case !ok:
		return h, nil, &frameFault{reason: "no valid frame header"}
	case frameSize(h.length) > len(p):
		return h, nil, &frameFault{reason: "the frame extends beyond the end of the segment", definitelyCorrupt: true}
	case h.seq != r.nextSeq:
		return h, nil, &frameFault{
			reason:            fmt.Sprintf("the frame has sequence number %d, expected %d", h.seq, r.nextSeq),
			definitelyCorrupt: true,
		}
	case h.durableOffset > r.writeOffset:
		return h, nil, &frameFault{reason: "the frame records a synced offset beyond its own position", definitelyCorrupt: true}
	case crc32.Update(r.prevHeaderCRC, castagnoli, p[headerBytes:frameSize(h.length)]) != h.payloadCRC:
		return h, nil, &frameFault{
			reason:            "frame checksum mismatch, or the frame does not follow the previous frame",
			definitelyCorrupt: h.length == 0,
		}
	}
	return h, p[headerBytes : headerBytes+h.length], nil
}

// replay applies the payload of a frame.
func (r *recovery) replay(payload []byte) error {
	if len(payload) == 0 || payload[0] == kindPadding {
		return nil
	}
	if payload[0] != kindBatch {
		return fmt.Errorf("a log record has the unknown type %d", payload[0])
	}
	b, reset, err := decodeBatch(payload)
	if err != nil {
		return err
	}
	if m := b.Mark; m != (Mark{}) {
		if m.Index < r.base.Index || (!reset && m.Index > r.last) {
			return fmt.Errorf("the log records a snapshot at entry %d, but has only entries %d to %d", m.Index, r.base.Index, r.last)
		}
	}
	if reset {
		r.entries = nil
	}
	if len(b.Entries) > 0 {
		base, last, first := r.base.Index, r.last, b.Entries[0].Index
		if b.Mark != (Mark{}) {
			base = b.Mark.Index
		}
		if reset {
			last = base
		}
		if first <= base || first > last+1 {
			return fmt.Errorf("the next batch of entries starts at %d, which does not continue the log's entries %d to %d",
				first, base, last)
		}
		if n := len(r.entries); n > 0 {
			r.entries = r.entries[:max(first, r.entries[0].Index)-r.entries[0].Index]
		}
		r.entries = append(r.entries, b.Entries...)
		active := &r.segments[len(r.segments)-1]
		active.maxIndex = max(active.maxIndex, b.Entries[len(b.Entries)-1].Index)
	}
	r.apply(&b, reset)
	return nil
}

// repairTail decides whether the end of the last segment is corruption or a torn
// write. It overwrites a torn write with zeros.
func (r *recovery) repairTail(o segmentInfo, data []byte, bad *frameFault) error {
	if bad == nil {
		bad = &frameFault{reason: "the segment is full but has no end frame", definitelyCorrupt: true}
	}
	rest := bytes.TrimRight(data[r.writeOffset:], "\x00")
	if len(rest) > 0 {
		if bad.definitelyCorrupt {
			return &CorruptError{File: o.path, Offset: r.writeOffset, Reason: bad.reason}
		}
		if at, durable := r.findMaxDurableOffset(data); durable > r.writeOffset {
			return &CorruptError{File: o.path, Offset: r.writeOffset,
				Reason: fmt.Sprintf("%s, but the frame at byte %d records that the log was synced up to byte %d", bad.reason, at, durable)}
		}
	}
	if n := len(rest); n > 0 {
		r.tornBytes = int64(n)
		clear(data[r.writeOffset : r.writeOffset+int64(n)])
	}
	// The bytes that were read may only be in the page cache, for example after a
	// failed sync in an earlier process. So they are written again and then synced.
	if rewrite := data[r.durableOffset : r.writeOffset+int64(len(rest))]; len(rewrite) > 0 {
		if _, err := r.file.WriteAt(rewrite, r.durableOffset); err != nil {
			return fmt.Errorf("wal: cannot repair the end of %s: %w", o.path, err)
		}
	}
	r.stats.Syncs++
	if err := r.file.Sync(); err != nil {
		return fmt.Errorf("wal: cannot repair the end of %s: %w", o.path, err)
	}
	r.durableOffset = r.writeOffset
	return nil
}

// findMaxDurableOffset scans for frame headers after writeOffset. It returns the position of the header with the highest durable
// offset, and that offset.
func (r *recovery) findMaxDurableOffset(data []byte) (at, durable int64) {
	magic := le.AppendUint32(nil, frameMagic)
	for off := r.writeOffset + frameAlign; off < int64(len(data)); off += frameAlign {
		i := bytes.Index(data[off:], magic)
		if i < 0 {
			break
		}
		off += int64(i)
		if off%frameAlign != 0 {
			off = off / frameAlign * frameAlign
			continue
		}
		if h, ok := parseHeader(data[off:], r.salt); ok && h.durableOffset <= off && h.durableOffset > durable {
			at, durable = off, h.durableOffset
		}
	}
	return at, durable
}

// repairEndFrame rewrites the end frame of the second newest segment, if a crash happened before that frame was durable.
func (r *recovery) repairEndFrame(file disk.File, data []byte, next uint64) error {
	h, payload, bad := r.readFrame(data[r.writeOffset:])
	if bad == nil && h.length == segmentEndBytes && payload[0] == kindSegmentEnd && le.Uint64(payload[8:]) == next {
		return nil
	}
	if r.writeOffset+endFrameBytes > int64(len(data)) {
		return nil
	}
	active := r.file
	defer func() { r.file = active }()
	r.file = file
	return r.writeEndFrame(next)
}

// readFull reads all of p from the start of the file.
func readFull(file disk.File, p []byte, path string) error {
	n, err := file.ReadAt(p, 0)
	if n == len(p) {
		return nil
	}
	if err == nil || err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("wal: cannot read %s: got %d of %d bytes: %w", path, n, len(p), err)
}
