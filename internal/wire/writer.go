package wire

import (
	"io"

	"storj.io/drpc/drpcmigrate"
	"storj.io/drpc/drpcwire"
)

// writeSize is from when on packets are written. A write has a piece more at the most, so
// that each makes progress within its deadline.
const writeSize = 64 << 10

// Writer writes packets to a connection, small ones together. One goroutine uses it at a time.
type Writer struct {
	to  io.Writer
	id  drpcwire.ID
	out []byte // packets that are not written yet, up to writeSize and a piece
	err error  // why nothing can be written any more
}

// NewWriter returns the writer of a connection.
func NewWriter(to io.Writer) *Writer { return &Writer{to: to} }

// Header adds what distinguishes DRPC on a port with several protocols. It comes first.
func (w *Writer) Header() { w.out = append(w.out, drpcmigrate.DRPCHeader...) }

// Open begins the first call of a connection.
func (w *Writer) Open(method string) {
	w.Begin(1)
	w.Add(drpcwire.KindInvoke, []byte(method))
}

// Begin makes the packets that follow belong to a call.
func (w *Writer) Begin(call uint64) { w.id = drpcwire.ID{Stream: call} }

// Add adds a packet, in pieces if it is large. It writes when there is enough for a write;
// Flush tells of errors.
func (w *Writer) Add(kind drpcwire.Kind, data []byte) {
	w.id.Message++
	for done := false; !done; {
		var piece []byte
		piece, data = drpcwire.SplitData(data, 0)
		done = len(data) == 0
		w.out = drpcwire.AppendFrame(w.out, drpcwire.Frame{Data: piece, ID: w.id, Kind: kind, Done: done})
		if len(w.out) >= writeSize {
			w.write()
		}
	}
}

// Flush writes what was added and is not written yet.
func (w *Writer) Flush() error {
	w.write()
	return w.err
}

func (w *Writer) write() {
	if len(w.out) > 0 && w.err == nil {
		_, w.err = w.to.Write(w.out)
	}
	w.out = w.out[:0]
}
