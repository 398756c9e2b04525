package snapshot

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"

	"github.com/conch-lock/conch/raftnode/disk"
)

// Reader reads and verifies the content of a snapshot or a backup. It is not safe for
// concurrent use.
type Reader struct {
	format       *fileFormat
	name         string // the file name, for error messages
	in           io.Reader
	file         disk.File // nil when reading a backup
	meta         Meta
	size         int64 // the file size, or 0 if unknown
	pos          int64 // bytes read from in
	buf          []byte
	block        []byte // verified bytes that Read has not returned yet
	header       [blockHeaderBytes]byte
	blockCount   uint64
	contentBytes uint64
	sum          hash.Hash
	err          error // what the next Read returns once block is empty
}

// Open opens a snapshot and verifies its header. Errors are a *CorruptError, or
// come from the disk.
func Open(fs disk.FS, path string) (*Reader, error) {
	file, err := fs.Open(path)
	if err != nil {
		return nil, fmt.Errorf("snapshot: %w", err)
	}
	size, err := file.Size()
	if err != nil {
		file.Close()
		return nil, fmt.Errorf("snapshot: cannot get the size of %s: %w", path, err)
	}
	r, err := newReader(&snapshotFormat, path, io.NewSectionReader(file, 0, size))
	if err != nil {
		file.Close()
		return nil, err
	}
	r.file, r.size = file, size
	return r, nil
}

// OpenBackup starts to read a backup, and verifies its header. It returns the same errors as Open, with name as the file name.
// The Reader does not need to be closed.
func OpenBackup(name string, in io.Reader) (*Reader, error) {
	return newReader(&backupFormat, name, in)
}

func newReader(f *fileFormat, name string, in io.Reader) (*Reader, error) {
	r := &Reader{format: f, name: name, in: in, sum: sha256.New()}
	if err := r.readHeader(); err != nil {
		return nil, err
	}
	return r, nil
}

func (r *Reader) readHeader() error {
	header := make([]byte, headerBytes, headerBytes+checksumBytes)
	if err := r.readFull(header); err != nil {
		return err
	}
	if !bytes.HasPrefix(header, []byte(r.format.magic)) {
		return r.corrupt(0, "it is not a "+r.format.description)
	}
	n := le.Uint32(header[12:])
	if n > MaxConfBytes {
		return r.corrupt(12, fmt.Sprintf("its membership record is too large: %d bytes", n))
	}
	header = append(header, make([]byte, n+checksumBytes)...)
	if err := r.readFull(header[headerBytes:]); err != nil {
		return err
	}
	body := header[:headerBytes+n]
	if crc32.Checksum(body, castagnoli) != le.Uint32(header[len(body):]) {
		return r.corrupt(0, "header checksum mismatch")
	}
	if v := le.Uint32(header[8:]); v != formatVersion {
		return fmt.Errorf(
			"snapshot: %s has format version %d, but this binary reads version %d: use the binary that wrote it, or a newer one",
			r.name, v, formatVersion)
	}
	r.meta = Meta{
		Index: le.Uint64(header[16:]), Term: le.Uint64(header[24:]),
		Cluster: le.Uint64(header[32:]), Group: le.Uint64(header[40:]),
	}
	if n > 0 {
		r.meta.Conf = body[headerBytes:]
	}
	r.sum.Write(header)
	return nil
}

// Meta returns what the header says about the snapshot.
func (r *Reader) Meta() Meta { return r.meta }

// Size returns the size of the file in bytes; for a backup, what was read so far.
func (r *Reader) Size() int64 { return max(r.size, r.pos) }

// Read returns the next bytes of the content, from verified blocks. io.EOF means
// that the whole file is complete and has the right hash. Errors are a
// *CorruptError, or come from the disk; they are final.
func (r *Reader) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	for len(r.block) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		r.err = r.nextBlock()
	}
	n := copy(p, r.block)
	r.block = r.block[n:]
	return n, nil
}

// nextBlock reads and verifies the next block, or the trailer and returns io.EOF.
func (r *Reader) nextBlock() error {
	at := r.pos
	header := r.header[:]
	if err := r.readFull(header); err != nil {
		return err
	}
	n := int(le.Uint32(header))
	if n == 0 {
		return r.readTrailer(at)
	}
	if n > BlockBytes {
		return r.corrupt(at, fmt.Sprintf("a block is too large: %d bytes", n))
	}
	if r.contentBytes%BlockBytes != 0 {
		return r.corrupt(at, "a block follows a partial block")
	}
	if n > len(r.buf) {
		r.buf = make([]byte, n) // the first block is the largest
	}
	block := r.buf[:n]
	if err := r.readFull(block); err != nil {
		return err
	}
	if blockChecksum(r.blockCount, block) != le.Uint32(header[4:]) {
		return r.corrupt(at, fmt.Sprintf("checksum mismatch in block %d", r.blockCount))
	}
	r.sum.Write(block)
	r.blockCount++
	r.contentBytes += uint64(n)
	r.block = block
	return nil
}

// readTrailer reads and verifies the rest of the trailer, which starts at offset at.
func (r *Reader) readTrailer(at int64) error {
	trailer := make([]byte, trailerBytes)
	copy(trailer, r.header[:])
	if err := r.readFull(trailer[blockHeaderBytes:]); err != nil {
		return err
	}
	switch {
	case trailerChecksum(trailer) != le.Uint32(trailer[4:]):
		return r.corrupt(at, "trailer checksum mismatch")
	case le.Uint64(trailer[8:]) != r.contentBytes:
		return r.corrupt(at, fmt.Sprintf("the content has %d bytes, but %d were written", r.contentBytes, le.Uint64(trailer[8:])))
	case !bytes.Equal(r.sum.Sum(nil), trailer[16:]):
		return r.corrupt(at, "content hash mismatch")
	}
	end := r.pos
	switch _, err := io.ReadFull(r.in, trailer[:1]); err {
	case io.EOF:
		return io.EOF
	case nil:
		return r.corrupt(end, "unexpected data after the end")
	default:
		return fmt.Errorf("snapshot: cannot read %s at byte %d: %w", r.name, end, err)
	}
}

// readFull fills p from the input, and reports a short read as corruption.
func (r *Reader) readFull(p []byte) error {
	n, err := io.ReadFull(r.in, p)
	r.pos += int64(n)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
		return r.corrupt(r.pos, "the file is truncated")
	}
	return fmt.Errorf("snapshot: cannot read %s at byte %d: %w", r.name, r.pos, err)
}

func (r *Reader) corrupt(at int64, reason string) error {
	return &CorruptError{File: r.name, Offset: at, Reason: reason, remedy: r.format.remedy}
}

// Close closes the file.
func (r *Reader) Close() error {
	if r.err == nil {
		r.err = ErrFinished
	}
	r.block = nil
	if r.file == nil {
		return nil
	}
	return r.file.Close()
}
