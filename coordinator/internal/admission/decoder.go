package admission

import (
	"errors"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
)

const (
	// largeMessage is the size above which decoding a message needs a slot.
	largeMessage = 64 << 10
	// decodingSlots is how many large messages are decoded at a time. It limits the memory of messages that do not count as
	// requests in flight yet.
	decodingSlots = 4
)

// Decoder decodes the messages of clients after checking how much memory they would take. All cells of a node share one
// Decoder.
type Decoder struct {
	shapes *api.Shapes
	slots  chan struct{}
}

// NewDecoder returns a decoder with free slots.
func NewDecoder() *Decoder {
	return &Decoder{shapes: api.NewShapes(), slots: make(chan struct{}, decodingSlots)}
}

// Decode decodes b into msg. After a success, release must be called once the requests in msg count as in flight. Errors carry
// an [api.Error].
func (d *Decoder) Decode(b []byte, msg any) (release func(), err error) {
	err = d.shapes.Measure(msg, b, api.MaxClientParts)
	if e, ok := errors.AsType[*api.BoundsError](err); ok {
		return nil, apierror.Wrap(apierror.Invalid("%s", e.Reason))
	}
	release = func() {}
	if err == nil {
		release = d.AcquireSlot(len(b))
		err = msg.(interface{ UnmarshalVT([]byte) error }).UnmarshalVT(b)
	}
	if err != nil {
		release()
		return nil, apierror.Wrap(apierror.Invalid("cannot decode the message: %v", err))
	}
	return release, nil
}

// AcquireSlot waits until a message of this size may be decoded, and returns the function that frees the slot.
func (d *Decoder) AcquireSlot(size int) (release func()) {
	if size <= largeMessage {
		return func() {}
	}
	d.slots <- struct{}{}
	return func() { <-d.slots }
}
