package wal

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"io"
	"path/filepath"

	"github.com/conch-lock/conch/raftnode/disk"
)

// readAheadBytes is how much of a segment is read at once, unless a single frame or entry is larger.
const readAheadBytes = 256 << 10

// StoredEntry is an entry that Open found, without its data. A log may be larger than the free memory, so the data stays on disk
// until [Log.Read] is called.
type StoredEntry struct {
	Index, Term uint64
	Type        uint8

	segment uint64 // the number of the segment that contains the data
	offset  int64  // the position of the data in the segment
	size    uint32
	crc     uint32 // the checksum of the data that Open verified
}

// Size returns the length of the entry's data.
func (e StoredEntry) Size() int { return int(e.size) }

func (e StoredEntry) end() int64 { return e.offset + int64(e.size) }

// Read returns consecutive entries of [Contents] with their data. It fails if the data has changed on disk, or if [Log.Release] has
// removed an entry. Unlike the other methods, Read may run concurrently with any call.
func (l *Log) Read(stored []StoredEntry) (entries []Entry, err error) {
	entries = make([]Entry, 0, len(stored))
	for len(stored) > 0 {
		n := 1
		for n < len(stored) && stored[n].segment == stored[0].segment {
			n++
		}
		entries, err = l.readFromSegment(entries, stored[:n])
		if err != nil {
			return nil, err
		}
		stored = stored[n:]
	}
	return entries, nil
}

// readFromSegment appends stored entries of one segment to entries.
func (l *Log) readFromSegment(entries []Entry, stored []StoredEntry) ([]Entry, error) {
	path := filepath.Join(l.dir, segmentName(stored[0].segment))
	file, err := l.fs.Open(path)
	if err != nil {
		return nil, fmt.Errorf("wal: %w", err)
	}
	defer file.Close()
	in := segmentReader{file: file, path: path, end: stored[len(stored)-1].end()}
	for _, e := range stored {
		data, err := in.read(e.offset, e.end())
		if err != nil {
			return nil, err
		}
		if crc32.Checksum(data, castagnoli) != e.crc {
			return nil, fmt.Errorf("wal: entry %d in %s has changed since the log was opened: check the disk and restart the node", e.Index, path)
		}
		entries = append(entries, Entry{Index: e.Index, Term: e.Term, Type: e.Type, Data: append([]byte(nil), data...)})
	}
	return entries, nil
}

// segmentReader reads parts of a segment through a buffer that is much smaller than the segment.
type segmentReader struct {
	file  disk.File
	path  string
	end   int64 // the offset up to which the file may be read
	buf   []byte
	start int64 // the offset of buf in the file
}

// read returns the bytes between two offsets. They are valid until the next call.
func (s *segmentReader) read(from, to int64) ([]byte, error) {
	if from < s.start || to > s.start+int64(len(s.buf)) {
		n := min(max(to-from, readAheadBytes), s.end-from)
		if int64(cap(s.buf)) < n {
			s.buf = make([]byte, n)
		}
		s.start, s.buf = from, s.buf[:n]
		if err := readFull(s.file, s.buf, from, s.path); err != nil {
			return nil, err
		}
	}
	return s.buf[from-s.start : to-s.start], nil
}

// frameBytes returns the bytes of the frame at an offset, up to the offset end at most. If the frame's header is invalid, it returns
// only the header.
func (s *segmentReader) frameBytes(offset, end int64, salt uint32) ([]byte, error) {
	p, err := s.read(offset, min(offset+headerBytes, end))
	if h, ok := parseHeader(p, salt); ok {
		return s.read(offset, min(offset+int64(frameSize(h.length)), end))
	}
	return p, err
}

// usedEnd returns the offset after the last nonzero byte. It ignores the bytes before the offset from, and returns that offset if all
// later bytes are zero.
func (s *segmentReader) usedEnd(from int64) (int64, error) {
	for to := s.end; to > from; to -= readAheadBytes {
		start := max(from, to-readAheadBytes)
		p, err := s.read(start, to)
		if err != nil {
			return 0, err
		}
		if used := len(bytes.TrimRight(p, "\x00")); used > 0 {
			return start + int64(used), nil
		}
	}
	return from, nil
}

// readFull reads all of p from an offset of the file.
func readFull(file disk.File, p []byte, offset int64, path string) error {
	n, err := file.ReadAt(p, offset)
	if n == len(p) {
		return nil
	}
	if err == nil || err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("wal: cannot read %s: got %d of %d bytes at byte %d: %w", path, n, len(p), offset, err)
}
