package wal

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"
)

// recovery reads a log from disk.
type recovery struct {
	*Log
	entries   []StoredEntry
	tornBytes int64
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
	if err := readFull(file, p, 0, o.path); err != nil {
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
	in := &segmentReader{file: file, path: o.path, end: o.head.size}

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
	bad, err := r.readFrames(o, in, end, last)
	if err != nil {
		return err
	}

	// 3. Check the bytes after the last valid frame.
	switch {
	case last:
		r.file = file
		return r.repairTail(o, in, bad)
	case bad != nil:
		return &CorruptError{File: o.path, Offset: r.writeOffset, Reason: bad.reason}
	case r.prevHeaderCRC != all[i+1].head.previousCRC:
		return &CorruptError{File: o.path, Offset: r.writeOffset, Reason: "the next segment expects a different last frame"}
	case i == len(all)-2:
		return r.repairEndFrame(in, all[i+1].head.number)
	}
	return nil
}

// readFrames replays the frames from writeOffset on, until the offset end or an invalid frame.
func (r *recovery) readFrames(o segmentInfo, in *segmentReader, end int64, last bool) (*frameFault, error) {
	for r.writeOffset < end {
		p, err := in.frameBytes(r.writeOffset, end, r.salt)
		if err != nil {
			return nil, err
		}
		h, payload, bad := r.readFrame(p)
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

// replay applies the payload of the frame at writeOffset.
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
		active := &r.segments[len(r.segments)-1]
		r.recordEntries(&b, active.number)
		active.maxIndex = max(active.maxIndex, b.Entries[len(b.Entries)-1].Index)
	}
	r.apply(&b, reset)
	return nil
}

// recordEntries remembers where the entries of the batch at writeOffset are stored.
func (r *recovery) recordEntries(b *Batch, segment uint64) {
	offset := r.writeOffset + int64(headerBytes+batchHeaderBytes+len(b.State))
	for _, e := range b.Entries {
		stored := StoredEntry{
			Index: e.Index, Term: e.Term, Type: e.Type,
			segment: segment, offset: offset + entryHeaderBytes, size: uint32(len(e.Data)), crc: crc32.Checksum(e.Data, castagnoli),
		}
		r.entries, offset = append(r.entries, stored), stored.end()
	}
}

// repairTail decides whether the end of the last segment is corruption or a torn
// write. It overwrites a torn write with zeros.
func (r *recovery) repairTail(o segmentInfo, in *segmentReader, bad *frameFault) error {
	if bad == nil {
		bad = &frameFault{reason: "the segment is full but has no end frame", definitelyCorrupt: true}
	}
	used, err := in.usedEnd(r.writeOffset)
	if err != nil {
		return err
	}
	tail, err := in.read(r.durableOffset, min(used+headerBytes, in.end)) // a frame header may end with zeros
	if err != nil {
		return err
	}
	data := tail[r.writeOffset-r.durableOffset:]
	rest := data[:used-r.writeOffset]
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
		clear(rest)
	}
	// The bytes that were read may only be in the page cache, for example after a
	// failed sync in an earlier process. So they are written again and then synced.
	if rewrite := tail[:used-r.durableOffset]; len(rewrite) > 0 {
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

// findMaxDurableOffset scans data, which starts at writeOffset, for later frame headers. It returns the position of the header with the
// highest durable offset, and that offset.
func (r *recovery) findMaxDurableOffset(data []byte) (at, durable int64) {
	magic := le.AppendUint32(nil, frameMagic)
	for off := int64(frameAlign); off < int64(len(data)); off += frameAlign {
		i := bytes.Index(data[off:], magic)
		if i < 0 {
			break
		}
		off += int64(i)
		if off%frameAlign != 0 {
			off = off / frameAlign * frameAlign
			continue
		}
		if h, ok := parseHeader(data[off:], r.salt); ok && h.durableOffset <= r.writeOffset+off && h.durableOffset > durable {
			at, durable = r.writeOffset+off, h.durableOffset
		}
	}
	return at, durable
}

// repairEndFrame rewrites the end frame of the second newest segment, if a crash happened before that frame was durable.
func (r *recovery) repairEndFrame(in *segmentReader, next uint64) error {
	p, err := in.frameBytes(r.writeOffset, in.end, r.salt)
	if err != nil {
		return err
	}
	h, payload, bad := r.readFrame(p)
	if bad == nil && h.length == segmentEndBytes && payload[0] == kindSegmentEnd && le.Uint64(payload[8:]) == next {
		return nil
	}
	if r.writeOffset+endFrameBytes > in.end {
		return nil
	}
	active := r.file
	defer func() { r.file = active }()
	r.file = in.file
	return r.writeEndFrame(next)
}
