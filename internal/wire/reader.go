package wire

import (
	"context"
	"io"

	"storj.io/drpc"
	"storj.io/drpc/drpcmetadata"
	"storj.io/drpc/drpcwire"
)

const (
	// calmMessages is after how many small messages the buffer of a large one is freed.
	calmMessages = 10
	// keptBuffer is how large a buffer may be to be kept for the next message.
	keptBuffer = 256 << 10
)

// Reader reads the packets of a connection. One goroutine uses it.
type Reader struct {
	packets *drpcwire.Reader
	call    Call // that is read
	early   bool // the client has begun it, and nobody has asked for it yet
	next    Call // whose metadata came; it has no method yet
	buf     []byte
	small   int   // messages since a large one
	err     error // why nothing can be read any more
}

// NewReader reads from a connection whose header has been read. No message may have more
// than maximum bytes.
func NewReader(r io.Reader, maximum int) *Reader {
	return &Reader{packets: drpcwire.NewReaderWithOptions(r, drpcwire.ReaderOptions{MaximumBufferSize: maximum})}
}

// Call is one that the other side has begun.
type Call struct {
	Number   uint64
	Method   string
	Metadata map[string]string
}

// Answers makes r read the messages of the first call, which this side has begun.
func (r *Reader) Answers() { r.call.Number = 1 }

// Call waits for the next call.
func (r *Reader) Call() (Call, error) {
	for !r.early {
		// What is left of earlier calls is of no interest.
		if _, err := r.read(); err != nil {
			return Call{}, err
		}
	}
	r.early = false
	return r.call, nil
}

// Message waits for the next message of the call, which is valid until the next read.
// io.EOF means that the other side sends no more, and [context.Canceled] that it does not
// wait for answers either. If it gave a reason, the error has the code of that
// ([storj.io/drpc/drpcerr.Code]).
func (r *Reader) Message() ([]byte, error) {
	for {
		packet, err := r.read()
		if err != nil {
			return nil, err
		}
		switch packet.Kind {
		case drpcwire.KindMessage:
			return packet.Data, nil
		case drpcwire.KindError:
			return nil, drpcwire.UnmarshalError(packet.Data)
		case drpcwire.KindClose, drpcwire.KindCloseSend:
			return nil, io.EOF
		case drpcwire.KindCancel, drpcwire.KindInvoke:
			return nil, context.Canceled
		}
	}
}

// GivenUp waits until the other side does not wait for an answer to the call any more: it
// canceled the call, has begun the next one, or is gone.
func (r *Reader) GivenUp() {
	for {
		packet, err := r.read()
		if err != nil {
			return
		}
		switch packet.Kind {
		case drpcwire.KindError, drpcwire.KindClose, drpcwire.KindCancel, drpcwire.KindInvoke:
			return
		}
	}
}

// Drain reads and drops everything until the connection fails.
func (r *Reader) Drain() {
	for r.err == nil {
		r.early = false
		_, _ = r.read()
	}
}

// read returns the next packet of the call, or the one that begins the next call. An error
// is final.
func (r *Reader) read() (packet drpcwire.Packet, err error) {
	if r.early {
		return drpcwire.Packet{Kind: drpcwire.KindInvoke}, nil
	}
	for wanted := false; r.err == nil && !wanted; {
		if packet, r.err = r.packets.ReadPacketUsing(r.buf[:0]); r.err == nil {
			r.keep(packet.Data)
			wanted, r.err = r.sort(packet)
		}
	}
	return packet, r.err
}

// sort reports whether a packet is of interest to the call, or begins the next one.
func (r *Reader) sort(p drpcwire.Packet) (wanted bool, err error) {
	switch call := p.ID.Stream; {
	case p.Kind == drpcwire.KindInvokeMetadata && call > r.call.Number: // comes before its call
		r.next.Number = call
		r.next.Metadata, err = drpcmetadata.Decode(p.Data)
		return false, err
	case p.Kind == drpcwire.KindInvoke && call > r.call.Number:
		if r.next.Number != call {
			r.next.Metadata = nil
		}
		r.call, r.early = Call{Number: call, Method: string(p.Data), Metadata: r.next.Metadata}, true
		return true, nil
	case p.Kind == drpcwire.KindInvoke:
		return false, drpc.ProtocolError.New("call %d was begun already", call)
	case call > r.call.Number:
		return false, drpc.ProtocolError.New("a message of call %d, which was not begun", call)
	case p.Kind > drpcwire.KindInvokeMetadata && !p.Control: // unknown control packets may be ignored
		return false, drpc.ProtocolError.New("a packet of the unknown kind %d", p.Kind)
	}
	return p.ID.Stream == r.call.Number, nil
}

// keep keeps the buffer of a message for the next one.
func (r *Reader) keep(b []byte) {
	r.small++
	if len(b) > cap(b)/4 {
		r.small = 0
	}
	if r.buf = b; r.small > calmMessages && cap(b) > keptBuffer {
		r.buf, r.small = nil, 0
	}
}
