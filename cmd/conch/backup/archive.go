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
	"slices"

	"github.com/conch-lock/conch/coordinator"
)

// A cluster backup is an archive that is written and read in one pass, so that it fits through a pipe. It has archiveMagic, one
// byte for the version, and frames. A frame has one byte for its kind, the length of its payload in 4 bytes (little-endian), and
// the payload.
//
// The data frames up to the next end frame are the backup of one cell, with its own checksums. The `default` cell is first.
// The manifest comes last, so an archive that was cut short is always detected.
const (
	archiveMagic   = "conchcb\n"
	archiveVersion = 1

	frameData     = 'd'
	frameEnd      = 'e'
	frameAbort    = 'a' // replaces frameEnd if the cell's backup failed, so that readers ignore its data
	frameManifest = 'm' // the list of [Cell] as JSON, followed by its CRC-32

	frameHeaderBytes = 5
	maxFrameBytes    = 4 << 20
)

// archiveWriter writes a cluster backup. After the first error, all writes fail.
type archiveWriter struct {
	out         *bufio.Writer
	cellStarted bool // data frames of the current cell have been written
	bytes       int64
}

func newArchiveWriter(out io.Writer) *archiveWriter {
	w := &archiveWriter{out: bufio.NewWriterSize(out, writeChunkBytes), bytes: int64(len(archiveMagic)) + 1}
	_, _ = w.out.Write(append([]byte(archiveMagic), archiveVersion)) // a write to the empty buffer cannot fail
	return w
}

func (w *archiveWriter) writeFrame(kind byte, payload []byte) error {
	w.bytes += int64(frameHeaderBytes + len(payload))
	_, _ = w.out.Write(binary.LittleEndian.AppendUint32([]byte{kind}, uint32(len(payload)))) // bufio.Writer returns the same error on the next write
	_, err := w.out.Write(payload)
	return err
}

// Write adds to the backup of the current cell.
func (w *archiveWriter) Write(p []byte) (int, error) {
	for piece := range slices.Chunk(p, maxFrameBytes) {
		w.cellStarted = true
		if err := w.writeFrame(frameData, piece); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// endCell writes the end or abort frame of the current cell, if the cell has data. A write error is returned by later writes.
func (w *archiveWriter) endCell(complete bool) {
	kind := byte(frameAbort)
	if complete {
		kind = frameEnd
	}
	if w.cellStarted {
		_ = w.writeFrame(kind, nil)
	}
	w.cellStarted = false
}

// finish writes the manifest.
func (w *archiveWriter) finish(cells []Cell) error {
	manifest, err := json.Marshal(cells)
	if err != nil {
		return err
	}
	_ = w.writeFrame(frameManifest, binary.LittleEndian.AppendUint32(manifest, crc32.ChecksumIEEE(manifest))) // Flush returns any write error
	return w.out.Flush()
}

// Reader reads the backup of one cell, or the backups in a cluster backup one after another.
type Reader struct {
	// AllCells is true for a cluster backup.
	AllCells bool
	// Cells is the manifest of a cluster backup. It is set once Next has returned io.EOF.
	Cells []Cell

	name          string // the file name that errors show
	in            *bufio.Reader
	offset        int64    // the file offset of the next frame
	completeCells []string // the cells whose backups have been read completely
	done          bool
}

// NewReader returns a Reader, and detects whether in is a cluster backup or the backup of one cell.
func NewReader(name string, in io.Reader) (*Reader, error) {
	r := &Reader{name: name, in: bufio.NewReader(in)}
	head, err := r.in.Peek(len(archiveMagic) + 1)
	if err != nil && err != io.EOF {
		return nil, fmt.Errorf("cannot read %s: %w", name, err)
	}
	if r.AllCells = err == nil && bytes.HasPrefix(head, []byte(archiveMagic)); !r.AllCells {
		return r, nil
	}
	if version := head[len(archiveMagic)]; version != archiveVersion {
		return nil, fmt.Errorf("%s is a cluster backup of format version %d, but this binary reads version %d: use the binary that wrote it, or a newer one", name, version, archiveVersion)
	}
	r.offset = int64(len(head))
	_, err = r.in.Discard(len(head))
	return r, err
}

// readBackupHeader reads the metadata at the start of a cell or cluster backup, without verifying the rest.
func readBackupHeader(name string, in io.Reader) (Backup, error) {
	r, err := NewReader(name, in)
	if err != nil {
		return Backup{}, err
	}
	if in = r.in; r.AllCells {
		in = &cellReader{r: r}
	}
	info, err := coordinator.DescribeBackup(name, in)
	return Backup{BackupInfo: info, AllCells: r.AllCells}, err
}

// Next loads the next backup of a cell that wanted accepts, and verifies the checksums of the backups before it. It returns io.EOF
// once the whole file has been verified. The caller closes the backup.
func (r *Reader) Next(wanted func(cell string) bool) (*coordinator.Backup, error) {
	for !r.done {
		var b *coordinator.Backup
		var err error
		if !r.AllCells {
			r.done = true
			b, err = r.readCell(r.in, wanted)
		} else if kind, _ := r.in.Peek(1); len(kind) == 1 && kind[0] == frameManifest { // a Peek error recurs when the cell is read
			r.done = true
			err = r.readManifest()
		} else {
			s := &cellReader{r: r}
			if b, err = r.readCell(s, wanted); s.err == errAborted && len(r.completeCells) > 0 {
				continue
			} else if s.err != nil && s.err != io.EOF {
				err = s.err
			}
		}
		if b != nil || err != nil {
			return b, err
		}
	}
	return nil, io.EOF
}

// Finish verifies the checksums of the rest of the file.
func (r *Reader) Finish() error {
	if _, err := r.Next(func(string) bool { return false }); err != io.EOF {
		return err
	}
	return nil
}

// readCell reads the backup of one cell to its end. It returns nil for a cell that is not wanted.
func (r *Reader) readCell(in io.Reader, wanted func(cell string) bool) (b *coordinator.Backup, err error) {
	var head bytes.Buffer
	info, err := coordinator.DescribeBackup(r.name, io.TeeReader(in, &head))
	if err != nil {
		return nil, err
	}
	name := r.name
	if r.AllCells {
		name = fmt.Sprintf("%s (cell %.80s)", r.name, info.Cell)
		if slices.Contains(r.completeCells, info.Cell) || len(r.completeCells) == 0 && info.Cell != coordinator.DefaultCell {
			return nil, r.corruptError(fmt.Sprintf("cell %.80q is out of place", info.Cell))
		}
	}
	if in = io.MultiReader(&head, in); wanted(info.Cell) {
		b, err = coordinator.ReadBackup(name, in)
	} else {
		_, _, err = coordinator.CheckBackup(name, in)
	}
	if err == nil {
		r.completeCells = append(r.completeCells, info.Cell)
	}
	return b, err
}

// readManifest reads the last frame, and compares it with the backups that were found.
func (r *Reader) readManifest() error {
	_, length, err := r.readFrameHeader()
	if err != nil {
		return err
	}
	payload := make([]byte, length)
	if _, err := io.ReadFull(r.in, payload); err != nil {
		return r.readError(err)
	}
	end := length - crc32.Size
	if end < 0 || crc32.ChecksumIEEE(payload[:end]) != binary.LittleEndian.Uint32(payload[end:]) || json.Unmarshal(payload[:end], &r.Cells) != nil {
		return r.corruptError("the list of cells is damaged")
	}
	var listed []string
	for _, c := range r.Cells {
		if !c.Missing {
			listed = append(listed, c.Name)
		}
	}
	if len(listed) == 0 || !slices.Equal(listed, r.completeCells) {
		return r.corruptError(fmt.Sprintf("it lists %d cells, which differ from the %d that it contains", len(listed), len(r.completeCells)))
	}
	switch _, err := r.in.ReadByte(); err {
	case io.EOF:
		return nil
	case nil:
		return r.corruptError("unexpected data after the end")
	default:
		return r.readError(err)
	}
}

func (r *Reader) readFrameHeader() (kind byte, length int, err error) {
	var header [frameHeaderBytes]byte
	if _, err := io.ReadFull(r.in, header[:]); err != nil {
		return 0, 0, r.readError(err)
	}
	n := binary.LittleEndian.Uint32(header[1:])
	if n > maxFrameBytes {
		return 0, 0, r.corruptError(fmt.Sprintf("a frame is too large: %d bytes", n))
	}
	r.offset += frameHeaderBytes + int64(n)
	return header[0], int(n), nil
}

// readError converts an I/O error inside the archive to a message for the user.
func (r *Reader) readError(err error) error {
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return r.corruptError("the file is truncated")
	}
	return fmt.Errorf("cannot read %s: %w", r.name, err)
}

func (r *Reader) corruptError(reason string) error {
	return fmt.Errorf("cluster backup %s is corrupt near byte %d: %s; use another backup", r.name, r.offset, reason)
}

// errAborted is returned by a cellReader if the writer abandoned that cell's backup.
var errAborted = errors.New("the backup of one cell was aborted before it was complete")

// cellReader reads the backup of one cell from the data frames of a cluster backup.
type cellReader struct {
	r         *Reader
	remaining int   // the unread bytes of the current data frame
	err       error // once set, every Read returns this error
}

func (s *cellReader) Read(p []byte) (int, error) {
	for s.remaining == 0 && s.err == nil {
		switch kind, length, err := s.r.readFrameHeader(); {
		case err != nil:
			s.err = err
		case kind == frameData:
			s.remaining = length
		case kind == frameEnd && length == 0:
			s.err = io.EOF
		case kind == frameAbort && length == 0:
			s.err = errAborted
		default:
			s.err = s.r.corruptError(fmt.Sprintf("unexpected frame of kind %d", kind))
		}
	}
	if s.err != nil {
		return 0, s.err
	}
	n, err := s.r.in.Read(p[:min(len(p), s.remaining)])
	if s.remaining -= n; err != nil {
		s.err = s.r.readError(err)
	}
	return n, s.err
}
