package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

// On a long link, TCP needs many seconds to recover its speed after one lost packet. With a round trip of 150 ms, 10 Mbit/s and a
// loss of 0.1 %, one connection with CUBIC, the default of Linux, can need 8 s for 1.4 MB. Keep-alives wait behind such an entry,
// so that would cost locks. The bulk connection to a distant peer therefore gets stripes, which are further TCP connections:
//
//  1. The dialing node opens the stripes, and sends on each a header with a random ID and the stripe's number.
//  2. It sends a header with that ID and the number of stripes on the bulk connection. The peer then attaches the stripes.
//  3. A large frame is cut into fragments, which take the bulk connection and its stripes in turn. All other frames take only the
//     bulk connection, which thus decides the order.
//
// If any of these connections fails, all of them are closed.
const (
	// stripesPerPeer is the number of stripes beside a bulk connection.
	stripesPerPeer = 3
	// maxStripes is the number of stripes that a node accepts, so that a later version can open more.
	maxStripes = 15
	// A peer counts as distant if opening the bulk connection, which takes two or three round trips, took longer than nearDialTime.
	nearDialTime  = 25 * time.Millisecond
	fragmentBytes = 16 << 10
)

// stripeHeader is the content of a kindStripeHeader frame: 8 bytes ID, 1 byte number.
type stripeHeader struct {
	id     uint64
	number int // counted from 1 on a stripe; the number of stripes on the bulk connection
}

func (h stripeHeader) frame() *frame {
	return &frame{kind: kindStripeHeader, data: append(binary.BigEndian.AppendUint64(nil, h.id), byte(h.number))}
}

// receiveStripeHeader reads the first frame of a bulk connection or a stripe.
func (p *peer) receiveStripeHeader(in *inboundStream) (stripeHeader, error) {
	var f frame
	// The peer opens its stripes before it sends the header of the bulk connection.
	if err := in.conn.setReadTimeout(p.t.cfg.DialTimeout + 2*p.t.cfg.HandshakeTimeout); err != nil {
		return stripeHeader{}, err
	}
	if err := in.receive(&f); err != nil {
		return stripeHeader{}, err
	}
	if f.kind != kindStripeHeader || len(f.data) != 9 || f.data[8] > maxStripes {
		return stripeHeader{}, fmt.Errorf("transport: invalid stripe header: %d bytes of kind %d", len(f.data), f.kind)
	}
	return stripeHeader{id: binary.BigEndian.Uint64(f.data), number: int(f.data[8])}, in.conn.setReadTimeout(0)
}

// attach makes a stripe end with the connection of l.
func (l *frameStream) attach(stripe *frameStream) { context.AfterFunc(l.conn.ctx, stripe.close) }

// watchStripe waits until a dialed stripe ends, and then closes the connection of l. It discards the keep-alives, which are
// all that the peer sends on a stripe.
func (l *frameStream) watchStripe(stripe *frameStream) {
	stripe.in.Drain()
	l.conn.fail(stripe.conn.failureCause())
	l.close()
}

// dialStripes opens count stripes for a new bulk connection, and announces them.
func (p *peer) dialStripes(ctx context.Context, at endpoint, bulk *frameStream, count int) error {
	header := stripeHeader{id: rand.Uint64(), number: count}
	stripes, errs := make([]*frameStream, count), make([]error, count)
	var dials sync.WaitGroup
	for i := range stripes {
		dials.Go(func() {
			stripes[i], errs[i] = p.dial(ctx, at, rpcStripe)
			if errs[i] == nil {
				bulk.attach(stripes[i])
				p.t.wg.Go(func() { bulk.watchStripe(stripes[i]) })
				errs[i] = stripes[i].send(stripeHeader{header.id, i + 1}.frame())
			}
		})
	}
	dials.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	bulk.stripes = stripes
	return bulk.send(header.frame())
}

// inboundStripe is an accepted stripe that waits for its bulk connection.
type inboundStripe struct {
	stripeHeader
	stream *frameStream
}

// serveStripe hands an accepted stripe to its bulk connection, and returns when the stripe has ended.
func (p *peer) serveStripe(in *inboundStream) {
	header, err := p.receiveStripeHeader(in)
	if err != nil {
		return
	}
	select {
	case p.stripes <- inboundStripe{header, in.frameStream}:
		<-in.conn.ctx.Done()
	case <-in.conn.ctx.Done():
	case <-time.After(p.t.cfg.DialTimeout + 2*p.t.cfg.HandshakeTimeout):
	}
}

// acceptStripes waits for the stripes that an accepted bulk connection announces.
func (p *peer) acceptStripes(bulk *inboundStream) error {
	header, err := p.receiveStripeHeader(bulk)
	if err != nil {
		return err
	}
	stripes := make([]*frameStream, header.number)
	timeout := time.After(p.t.cfg.HandshakeTimeout)
	for missing := len(stripes); missing > 0; {
		select {
		case s := <-p.stripes:
			if s.id != header.id || s.number < 1 || s.number > len(stripes) || stripes[s.number-1] != nil {
				s.stream.close() // The stripe belongs to an earlier attempt.
				continue
			}
			bulk.attach(s.stream)
			stripes[s.number-1] = s.stream
			missing--
		case <-bulk.conn.ctx.Done():
			return bulk.conn.failureCause()
		case <-timeout:
			return fmt.Errorf("transport: %d of %d stripes did not arrive", missing, len(stripes))
		}
	}
	bulk.stripes = stripes
	return nil
}

// streamForFragment returns the stream that carries the fragment with the given index in its frame.
func (l *frameStream) streamForFragment(index int) *frameStream {
	turn := index % (1 + len(l.stripes))
	if turn == 0 {
		return l
	}
	return l.stripes[turn-1]
}

// writeFragments sends an encoded frame in fragments. Each is flushed, because the peer reads the fragments in order.
func (l *frameStream) writeFragments(encoded []byte) error {
	for index := 0; len(encoded) > 0; index++ {
		kind, size := kindFragment, fragmentBytes
		if len(encoded) <= fragmentBytes {
			kind, size = kindLastFragment, len(encoded)
		}
		l.fragment = append(append(l.fragment[:0], byte(kind)), encoded[:size]...)
		encoded = encoded[size:]
		stream := l.streamForFragment(index)
		stream.writeEncoded(l.fragment)
		if err := stream.flush(); err != nil {
			l.conn.fail(err)
			return err
		}
	}
	return nil
}

// readFragments returns the encoded frame that begins with the given fragment.
func (l *frameStream) readFragments(fragment []byte) (encoded []byte, err error) {
	for index := 1; ; index++ {
		if len(fragment) < 2 || (frameKind(fragment[0]) != kindFragment && frameKind(fragment[0]) != kindLastFragment) {
			return nil, errors.New("transport: a fragmented message is incomplete")
		}
		encoded = append(encoded, fragment[1:]...)
		if len(encoded) > l.codec.maxMessageBytes {
			return nil, &sizeError{size: len(encoded), max: l.codec.maxMessageBytes}
		}
		if frameKind(fragment[0]) == kindLastFragment {
			return encoded, nil
		}
		fragment, err = l.streamForFragment(index).in.NextMessage()
		if err != nil {
			l.conn.fail(err)
			return nil, err
		}
	}
}
