package backup

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// The payload of a cell's first frame starts with cellMagic, and the payload of the manifest with manifestStart.
const (
	cellMagic     = "conchbk\n"
	manifestStart = `[{"name":"default",`
)

// frameReader reads the frames of a cluster backup. Frame headers have no checksum, so after damage it searches for the next cell.
type frameReader struct {
	name   string // the file name that errors show
	in     *bufio.Reader
	offset int64 // the file offset of the next byte of in
	// recent has the bytes from the start of the last valid frame header up to offset. If that frame's length was damaged, the next
	// cell can start within these bytes.
	recent []byte
	// searches counts the calls of resynchronize.
	searches int
}

// maxSearches is the number of damaged frames after which the rest of a file is ignored.
const maxSearches = 1000

// corruptArchiveError says that the frames or the manifest of a cluster backup are damaged.
type corruptArchiveError struct{ error }

func (f *frameReader) corruptError(reason string) error {
	return &corruptArchiveError{fmt.Errorf("cluster backup %s is corrupt near byte %d: %s; use another backup", f.name, f.offset, reason)}
}

// Read reads bytes that must exist, so the end of the file is an error.
func (f *frameReader) Read(p []byte) (int, error) {
	n, err := f.in.Read(p)
	f.offset += int64(n)
	f.recent = append(f.recent, p[:n]...)
	switch {
	case err == io.EOF:
		return n, f.corruptError("the file is truncated")
	case err != nil:
		return n, fmt.Errorf("cannot read %s: %w", f.name, err)
	}
	return n, nil
}

// readHeader reads the header of the next frame.
func (f *frameReader) readHeader() (kind byte, length int, err error) {
	var header [frameHeaderBytes]byte
	if _, err := io.ReadFull(f, header[:]); err != nil {
		return 0, 0, err
	}
	kind, n := header[0], binary.LittleEndian.Uint32(header[1:])
	hasPayload := (kind == frameData || kind == frameManifest) && n > 0 && n <= maxFrameBytes
	endsCell := (kind == frameEnd || kind == frameAbort) && n == 0
	if !hasPayload && !endsCell {
		return 0, 0, f.corruptError(fmt.Sprintf("invalid frame of kind %d with %d bytes", kind, n))
	}
	f.recent = append(f.recent[:0], header[:]...)
	return kind, int(n), nil
}

// atManifest reports whether the next frame is the manifest.
func (f *frameReader) atManifest() bool {
	kind, _ := f.in.Peek(1) // a Peek error recurs when the frame is read
	return len(kind) == 1 && kind[0] == frameManifest
}

// readManifest reads the next frame as the manifest.
func (f *frameReader) readManifest() ([]Cell, error) {
	_, length, err := f.readHeader()
	if err != nil {
		return nil, err
	}
	payload := make([]byte, length)
	if _, err := io.ReadFull(f, payload); err != nil {
		return nil, err
	}
	cells, ok := decodeManifest(payload)
	if !ok {
		return nil, f.corruptError("the list of cells is damaged")
	}
	return cells, nil
}

func decodeManifest(payload []byte) (cells []Cell, ok bool) {
	end := len(payload) - crc32.Size
	if end < 0 || crc32.ChecksumIEEE(payload[:end]) != binary.LittleEndian.Uint32(payload[end:]) {
		return nil, false
	}
	err := json.Unmarshal(payload[:end], &cells)
	return cells, err == nil && len(cells) > 0
}

// resynchronize moves to the first cell or manifest that starts after the start of the last valid frame. It returns io.EOF if there
// is none.
func (f *frameReader) resynchronize() error {
	f.searches++
	if f.searches > maxSearches {
		return io.EOF
	}
	if len(f.recent) > 0 {
		again := f.recent[1:]
		f.in = bufio.NewReader(io.MultiReader(bytes.NewReader(again), f.in))
		f.offset, f.recent = f.offset-int64(len(again)), nil
	}
	for {
		next, err := f.in.Peek(frameHeaderBytes + len(manifestStart))
		if err == io.EOF {
			return err
		}
		if err != nil {
			return fmt.Errorf("cannot read %s: %w", f.name, err)
		}
		kind, payload := next[0], next[frameHeaderBytes:]
		if (kind == frameData && bytes.HasPrefix(payload, []byte(cellMagic))) ||
			(kind == frameManifest && string(payload) == manifestStart) {
			return nil
		}
		_, _ = f.in.Discard(1) // the byte is buffered
		f.offset++
	}
}

// errAborted is returned by a cellReader if the writer abandoned that cell's backup.
var errAborted = errors.New("the backup of one cell was aborted before it was complete")

// cellReader reads the backup of one cell from the data frames of a cluster backup.
type cellReader struct {
	frames    *frameReader
	remaining int   // the unread bytes of the current data frame
	err       error // once set, every Read returns this error
}

func (s *cellReader) Read(p []byte) (int, error) {
	for s.remaining == 0 && s.err == nil {
		switch kind, length, err := s.frames.readHeader(); {
		case err != nil:
			s.err = err
		case kind == frameData:
			s.remaining = length
		case kind == frameEnd:
			s.err = io.EOF
		case kind == frameAbort:
			s.err = errAborted
		default:
			s.err = s.frames.corruptError("the list of cells starts within a cell")
		}
	}
	if s.err != nil {
		return 0, s.err
	}
	n, err := s.frames.Read(p[:min(len(p), s.remaining)])
	s.remaining -= n
	s.err = err
	return n, err
}
