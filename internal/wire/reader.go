package wire

import (
	"context"
	"io"

	"storj.io/drpc"
	"storj.io/drpc/drpcmetadata"
	"storj.io/drpc/drpcwire"
)

const (
	// shrinkAfterMessages is the number of consecutive small messages after which a large read buffer is freed.
	shrinkAfterMessages = 10
	// maxReusedBufferBytes is the largest read buffer that is kept indefinitely.
	maxReusedBufferBytes = 256 << 10
)

// Reader reads the DRPC packets of a connection. It is not safe for concurrent use.
type Reader struct {
	packets       *drpcwire.Reader
	call          Call // the call that is being read
	callPending   bool // the peer has started call, but the Call method has not returned it yet
	next          Call // the next call, if its metadata has arrived; its method is not known yet
	buf           []byte
	smallMessages int   // number of small messages since the last large message
	err           error // the first read error, which all later reads return
}

// NewReader returns a Reader for a connection whose DRPC header has already been read. A message may have at most maximum bytes.
func NewReader(r io.Reader, maximum int) *Reader {
	return &Reader{packets: drpcwire.NewReaderWithOptions(r, drpcwire.ReaderOptions{MaximumBufferSize: maximum})}
}

// Call describes an RPC that the peer has started.
type Call struct {
	Number   uint64
	Method   string
	Metadata map[string]string
}

// ExpectResponses makes r read the responses to the connection's first call, which this side has started.
func (r *Reader) ExpectResponses() { r.call.Number = 1 }

// NextCall waits until the peer starts the next call.
func (r *Reader) NextCall() (Call, error) {
	for !r.callPending {
		// Discard the remaining packets of earlier calls.
		if _, err := r.readPacket(); err != nil {
			return Call{}, err
		}
	}
	r.callPending = false
	return r.call, nil
}

// NextMessage waits for the next message of the current call. The message is valid until the next read. io.EOF means that the peer
// has finished sending, and [context.Canceled] means that it no longer waits for responses either. If the peer sent an error,
// [storj.io/drpc/drpcerr.Code] returns its code.
func (r *Reader) NextMessage() ([]byte, error) {
	for {
		packet, err := r.readPacket()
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

// AwaitCancel blocks until the peer stops waiting for a response to the current call, because it has canceled the call, started the
// next call, or disconnected.
func (r *Reader) AwaitCancel() {
	for {
		packet, err := r.readPacket()
		if err != nil {
			return
		}
		switch packet.Kind {
		case drpcwire.KindError, drpcwire.KindClose, drpcwire.KindCancel, drpcwire.KindInvoke:
			return
		}
	}
}

// Drain reads and discards all packets until the connection fails.
func (r *Reader) Drain() {
	for r.err == nil {
		r.callPending = false
		_, _ = r.readPacket()
	}
}

// readPacket returns the next packet of the current call, or the packet that starts the next call. Errors are permanent.
func (r *Reader) readPacket() (packet drpcwire.Packet, err error) {
	if r.callPending {
		return drpcwire.Packet{Kind: drpcwire.KindInvoke}, nil
	}
	for wanted := false; r.err == nil && !wanted; {
		packet, r.err = r.packets.ReadPacketUsing(r.buf[:0])
		if r.err == nil {
			r.reuseBuffer(packet.Data)
			wanted, r.err = r.classifyPacket(packet)
		}
	}
	return packet, r.err
}

// classifyPacket reports whether a packet belongs to the current call or starts the next call. It stores the method and metadata
// of a new call.
func (r *Reader) classifyPacket(p drpcwire.Packet) (wanted bool, err error) {
	switch call := p.ID.Stream; {
	case p.Kind == drpcwire.KindInvokeMetadata && call > r.call.Number: // Metadata arrives before the call that it belongs to.
		r.next.Number = call
		r.next.Metadata, err = drpcmetadata.Decode(p.Data)
		return false, err
	case p.Kind == drpcwire.KindInvoke && call > r.call.Number:
		if r.next.Number != call {
			r.next.Metadata = nil
		}
		r.call, r.callPending = Call{Number: call, Method: string(p.Data), Metadata: r.next.Metadata}, true
		return true, nil
	case p.Kind == drpcwire.KindInvoke:
		return false, drpc.ProtocolError.New("call %d was begun already", call)
	case call > r.call.Number:
		return false, drpc.ProtocolError.New("a message of call %d, which was not begun", call)
	case p.Kind > drpcwire.KindInvokeMetadata && !p.Control: // Unknown control packets may be ignored.
		return false, drpc.ProtocolError.New("a packet of the unknown kind %d", p.Kind)
	}
	return p.ID.Stream == r.call.Number, nil
}

// reuseBuffer keeps a message's buffer for the next read, but frees a large buffer after a series of small messages.
func (r *Reader) reuseBuffer(b []byte) {
	r.smallMessages++
	if len(b) > cap(b)/4 {
		r.smallMessages = 0
	}
	r.buf = b
	if r.smallMessages > shrinkAfterMessages && cap(b) > maxReusedBufferBytes {
		r.buf, r.smallMessages = nil, 0
	}
}
