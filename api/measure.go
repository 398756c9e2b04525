package api

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// These limits are checked before a message is decoded. Two bytes on the wire can take a hundred bytes in memory, and four bytes
// can add a level to the decoder's stack.
const (
	// MaxNesting is the maximum depth of nested messages. The deepest valid transaction needs 36 levels.
	MaxNesting = 40
	// MaxClientParts is the maximum number of nested messages in one message from a client. It covers the worst valid frame of 1
	// MiB, which has 1024 transactions of 128 puts and takes about 40 MiB when decoded.
	MaxClientParts = 264 << 10
	// MaxServerParts is the maximum number of nested messages in one message from a server.
	MaxServerParts = 1 << 20

	// maxJSONElements limits the number of objects, arrays and field names in a JSON request. maxJSONDepth limits their nesting.
	maxJSONElements = 16 << 10
	maxJSONDepth    = 2 * MaxNesting

	// maxUncheckedBytes is the size up to which Measure accepts a message without checking it, because so few bytes cannot use
	// much memory.
	maxUncheckedBytes = 512
)

// BoundsError means that an encoded message exceeds the decoding limits, or is malformed.
type BoundsError struct{ Reason string }

// Error says what is wrong with the message.
func (e *BoundsError) Error() string { return e.Reason }

func outOfBounds(format string, args ...any) error {
	return &BoundsError{Reason: fmt.Sprintf(format, args...)}
}

// Shapes records which fields of each protobuf message type are nested messages, for [Shapes.Measure]. It is safe for concurrent
// use.
type Shapes struct {
	byName map[protoreflect.FullName]*messageShape
}

type messageShape struct {
	fields []*messageShape // by field number; nil if the field is not a message
}

// NewShapes returns the Shapes of the messages in conch.proto.
func NewShapes() *Shapes { return ShapesOf(File_conch_proto) }

// ShapesOf returns the Shapes of the messages in the given proto files.
func ShapesOf(files ...protoreflect.FileDescriptor) *Shapes {
	s := &Shapes{byName: map[protoreflect.FullName]*messageShape{}}
	for _, file := range files {
		list := file.Messages()
		for i := range list.Len() {
			s.add(list.Get(i))
		}
	}
	return s
}

func (s *Shapes) add(d protoreflect.MessageDescriptor) *messageShape {
	if known := s.byName[d.FullName()]; known != nil {
		return known
	}
	x := &messageShape{}
	s.byName[d.FullName()] = x
	fields := d.Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		if f.Message() == nil {
			continue
		}
		for len(x.fields) <= int(f.Number()) {
			x.fields = append(x.fields, nil)
		}
		x.fields[f.Number()] = s.add(f.Message()) // A map entry is a message too.
	}
	return x
}

// Measure scans an encoded message of m's type without decoding it. It returns a [*BoundsError] if the message is nested too
// deeply, contains more than maxParts nested messages, or is malformed. It does not allocate for a valid message.
func (s *Shapes) Measure(m any, b []byte, maxParts int) error {
	if len(b) <= maxUncheckedBytes {
		return nil
	}
	p, ok := m.(proto.Message)
	if !ok {
		return fmt.Errorf("a %T is no message", m)
	}
	x := s.byName[p.ProtoReflect().Descriptor().FullName()]
	if x == nil {
		return errors.New("a message that is not of the contract")
	}
	parts := maxParts
	err := x.checkLimits(b, MaxNesting, &parts)
	if err == nil && parts < 0 {
		err = outOfBounds("a message of more than %d parts, which is the limit", maxParts)
	}
	return err
}

// checkLimits scans an encoded message recursively, and decrements *left for each nested message. It stops when *left is
// negative.
func (x *messageShape) checkLimits(b []byte, depth int, left *int) error {
	if depth == 0 {
		return outOfBounds("messages within messages, more than %d deep, which is the limit", MaxNesting)
	}
	for len(b) > 0 && *left >= 0 {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return outOfBounds("a message that cannot be read: %v", protowire.ParseError(n))
		}
		b = b[n:]
		if kind != protowire.BytesType {
			// The protocol uses no protobuf groups, and the decoder would need extra stack to skip one.
			if kind == protowire.StartGroupType {
				return outOfBounds("a message that cannot be read: field %d is a group", number)
			}
			n = protowire.ConsumeFieldValue(number, kind, b)
			if n < 0 {
				return outOfBounds("a message that cannot be read: field %d: %v", number, protowire.ParseError(n))
			}
			b = b[n:]
			continue
		}
		value, n := protowire.ConsumeBytes(b)
		if n < 0 {
			return outOfBounds("a message that cannot be read: field %d: %v", number, protowire.ParseError(n))
		}
		b = b[n:]
		if int(number) >= len(x.fields) || x.fields[number] == nil {
			continue
		}
		*left--
		if err := x.fields[number].checkLimits(value, depth-1, left); err != nil {
			return err
		}
	}
	return nil
}

// MeasureJSON returns a [*BoundsError] if a JSON text has more elements than any valid request, or is nested too deeply.
func MeasureJSON(b []byte) error {
	elements, depth, quoted := 0, 0, false
	for i := 0; i < len(b); i++ {
		switch c := b[i]; {
		case quoted && c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '{' || c == '[':
			elements++
			depth++
		case c == ':':
			elements++
		case c == '}' || c == ']':
			depth--
		}
		if elements > maxJSONElements {
			return outOfBounds("has more than %d objects and names, which is the limit", maxJSONElements)
		}
		if depth > maxJSONDepth {
			return outOfBounds("is nested more than %d deep, which is the limit", maxJSONDepth)
		}
	}
	return nil
}
