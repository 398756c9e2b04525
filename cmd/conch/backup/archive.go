package backup

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"io"
	"slices"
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
	// bufio.Writer returns the same error on the next write.
	_, _ = w.out.Write(binary.LittleEndian.AppendUint32([]byte{kind}, uint32(len(payload))))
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
	// Flush returns any write error
	_ = w.writeFrame(frameManifest, binary.LittleEndian.AppendUint32(manifest, crc32.ChecksumIEEE(manifest)))
	return w.out.Flush()
}
