package snapshot

import (
	"crypto/sha256"
	"fmt"
	"hash"
	"io"
)

// encoder encodes a snapshot or a backup.
type encoder struct {
	out   func(p []byte) error
	block []byte // header and bytes of the incomplete block
	count uint64 // blocks written
	total uint64 // bytes of content
	sum   hash.Hash
	err   error // the first error; final
}

func newEncoder(out func(p []byte) error) encoder {
	return encoder{out: out, block: make([]byte, blockHeader, 4<<10), sum: sha256.New()}
}

// begin writes the header.
func (e *encoder) begin(f *form, m Meta) {
	header := f.encodeHeader(m)
	e.sum.Write(header)
	e.put(header)
}

// Write adds p to the content. The file does not depend on how the content is split into
// writes. An error is final.
func (e *encoder) Write(p []byte) (int, error) {
	n := 0
	for n < len(p) && e.err == nil {
		room := blockHeader + BlockBytes - len(e.block)
		piece := p[n:min(len(p), n+room)]
		e.block = append(e.block, piece...)
		n += len(piece)
		if len(e.block) == blockHeader+BlockBytes {
			e.flush()
		}
	}
	return n, e.err
}

// flush writes the incomplete block.
func (e *encoder) flush() {
	p := e.block[blockHeader:]
	if len(p) == 0 {
		return
	}
	le.PutUint32(e.block, uint32(len(p)))
	le.PutUint32(e.block[4:], blockCheck(e.count, p))
	e.sum.Write(p)
	e.put(e.block)
	e.count++
	e.total += uint64(len(p))
	e.block = e.block[:blockHeader]
}

// end writes the last block and the trailer.
func (e *encoder) end() {
	e.flush()
	trailer := make([]byte, trailerBytes)
	le.PutUint64(trailer[8:], e.total)
	e.sum.Sum(trailer[:16])
	le.PutUint32(trailer[4:], trailerCheck(trailer))
	e.put(trailer)
}

// put writes p, unless there was an error before.
func (e *encoder) put(p []byte) {
	if e.err == nil {
		e.err = e.out(p)
	}
}

// BackupWriter writes a backup. It is not safe for concurrent use.
type BackupWriter struct{ encoder }

// NewBackupWriter begins a backup on out. The backup is complete only after Close.
func NewBackupWriter(out io.Writer, m Meta) (*BackupWriter, error) {
	if err := m.check(); err != nil {
		return nil, err
	}
	w := &BackupWriter{newEncoder(func(p []byte) error {
		if _, err := out.Write(p); err != nil {
			return fmt.Errorf("snapshot: cannot write a backup: %w", err)
		}
		return nil
	})}
	w.begin(&backupForm, m)
	return w, w.err
}

// Close writes the end, by which a reader knows that the backup is complete. It does not close
// what the backup is written to.
func (w *BackupWriter) Close() error {
	w.end()
	err := w.err
	if err == nil {
		w.err = ErrFinished
	}
	return err
}
