package main

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

// vectors returns one line of JSON for each sample: the name of a message, its value, and its encoding by Go in hex. Together the
// samples set every field of the tables, with a small and with a large value. Each message has its own seed, so a change of the
// protocol changes few lines.
//
// In a value, the keys have the order of the encoding, and an enum is a name. Bytes are {"$bytes": HEX}, and an integer that
// JavaScript cannot represent is {"$int": DECIMAL}.
func (s *schema) vectors() (string, error) {
	var b strings.Builder
	for _, descriptor := range s.messages {
		random := rand.New(rand.NewChaCha8(sha256.Sum256([]byte(descriptor.Name()))))
		for i := range max(2, len(oneofMembers(descriptor))) {
			message := dynamicpb.NewMessage(descriptor)
			value := sampler{random: random, large: i%2 == 1}.fill(message, i, 0)
			encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(message)
			if err != nil {
				return "", err
			}
			fmt.Fprintf(&b, "{\"message\":%q,\"value\":%s,\"hex\":\"%x\"}\n", descriptor.Name(), value, encoded)
		}
	}
	return b.String(), nil
}

func oneofMembers(message protoreflect.MessageDescriptor) []protoreflect.FieldDescriptor {
	var members []protoreflect.FieldDescriptor
	for _, field := range usedFields(message) {
		if field.ContainingOneof() != nil {
			members = append(members, field)
		}
	}
	return members
}

// sampler chooses the values of one sample. No value is a default, which Go would not encode.
type sampler struct {
	random *rand.Rand
	large  bool // whether numbers exceed 32 bits or are negative, and texts need a length of two bytes
}

// fill sets the fields of a message, and returns the message as JSON. The variant selects the member of a oneof. A nested message
// gets fewer fields the deeper it is, and may be empty.
func (s sampler) fill(message protoreflect.Message, variant, depth int) string {
	members := oneofMembers(message.Descriptor())
	var pairs []string
	for _, field := range usedFields(message.Descriptor()) {
		if field.ContainingOneof() != nil && field != members[variant%len(members)] {
			continue
		}
		if s.random.IntN(3) >= depth {
			pairs = append(pairs, fmt.Sprintf("%q:%s", field.JSONName(), s.fillField(message, field, depth)))
		}
	}
	return "{" + strings.Join(pairs, ",") + "}"
}

func (s sampler) fillField(message protoreflect.Message, field protoreflect.FieldDescriptor, depth int) string {
	next := func(value protoreflect.Value) (protoreflect.Value, string) {
		if field.Message() != nil {
			return value, s.fill(value.Message(), s.random.IntN(100), depth+1)
		}
		return s.scalar(field, depth)
	}
	switch {
	case field.IsMap():
		labels := message.Mutable(field).Map()
		labels.Set(protoreflect.ValueOfString("host").MapKey(), protoreflect.ValueOfString("a"))
		labels.Set(protoreflect.ValueOfString("é").MapKey(), protoreflect.ValueOfString("€"))
		return `{"host":"a","é":"€"}`
	case field.IsList():
		list := message.Mutable(field).List()
		var texts []string
		for range 2 {
			value, text := next(list.NewElement())
			list.Append(value)
			texts = append(texts, text)
		}
		return "[" + strings.Join(texts, ",") + "]"
	default:
		value, text := next(message.NewField(field))
		message.Set(field, value)
		return text
	}
}

func (s sampler) scalar(field protoreflect.FieldDescriptor, depth int) (protoreflect.Value, string) {
	number, sign, text := 1+s.random.Int64N(300), int64(1), "name"
	if s.large {
		number, sign, text = 1<<32+s.random.Int64N(1<<52), -1, "ä€🐚"
	}
	if s.large && depth == 0 && s.random.IntN(8) == 0 {
		text = strings.Repeat(text, 15)
	}
	var value any
	switch field.Kind() {
	case protoreflect.EnumKind:
		values := field.Enum().Values()
		chosen := values.Get(1 + s.random.IntN(values.Len()-1))
		return protoreflect.ValueOfEnum(chosen.Number()), fmt.Sprintf("%q", chosen.Name())
	case protoreflect.StringKind:
		return protoreflect.ValueOfString(text), `"` + text + `"`
	case protoreflect.BytesKind:
		data := []byte("\x00\xff" + text)
		return protoreflect.ValueOfBytes(data), fmt.Sprintf(`{"$bytes":"%x"}`, data)
	case protoreflect.BoolKind:
		value = true
	case protoreflect.Sint32Kind:
		value = int32(sign * max(1, number%(1<<31)))
	case protoreflect.Int64Kind:
		value = sign * number
	case protoreflect.Uint32Kind:
		value = max(1, uint32(number))
	default:
		value = uint64(number)
	}
	if field.FullName() == "conch.v1.HelloResponse.life" {
		life := 1<<63 | s.random.Uint64()
		return protoreflect.ValueOfUint64(life), fmt.Sprintf(`{"$int":"%d"}`, life)
	}
	return protoreflect.ValueOf(value), fmt.Sprint(value)
}
