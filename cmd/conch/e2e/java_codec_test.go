package e2e

import (
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/javaclient"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestJavaCodecMatchesGoEncoding sends random messages in the Go encoding to the codec of the Java client. Each getter must return the
// value that Go has set, and Go must decode the Java encoding to the same message, without the operations that the client does not use.
func TestJavaCodecMatchesGoEncoding(t *testing.T) {
	tier.Require(t, tier.CI, "starts a JVM")
	requireJava(t)
	t.Parallel()
	clients := filepath.Join(repository, "clients")
	operations, err := os.ReadFile(filepath.Join(clients, "java", "client", "src", "generator", "operations.txt"))
	must(t, err)
	random := rand.New(rand.NewPCG(1, 2))
	var samples []*codecSample
	var input strings.Builder
	for range 60 {
		for _, message := range []proto.Message{&api.ClientFrames{}, &api.ServerFrames{}} {
			sample := &codecSample{message: message, operations: strings.Split(string(operations), "\n")}
			fillRandomly(random, message.ProtoReflect(), 0)
			encoded, err := proto.Marshal(message)
			must(t, err)
			sample.expectMessage("", message.ProtoReflect())
			samples = append(samples, sample)
			fmt.Fprintf(&input, "%s %x %s\n", message.ProtoReflect().Descriptor().Name(), encoded, strings.Join(sample.paths, " "))
		}
	}
	command := javaclient.Command(clients, "CodecDriver")
	cmd := exec.CommandContext(timeoutContext(t, 2*time.Minute), command[0], command[1:]...)
	var problems strings.Builder
	cmd.Stdin, cmd.Stderr = strings.NewReader(input.String()), &problems
	out, err := cmd.Output()
	lines := strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")
	if err != nil || len(lines) != len(samples) {
		t.Fatalf("the Java codec printed %d lines and ended with error %v, want %d lines and no error; stderr:\n%s",
			len(lines), err, len(samples), &problems)
	}
	for i, sample := range samples {
		sample.check(t, strings.Split(lines[i], " "))
	}
}

// codecSample is a message, with the value that CodecDriver must print for each path of getters.
type codecSample struct {
	message    proto.Message
	operations []string // the members of Request and Response that the Java client has
	paths      []string
	values     []string
}

func (s *codecSample) check(t *testing.T, response []string) {
	t.Helper()
	for i, path := range s.paths {
		if got := response[i+1]; got != s.values[i] {
			t.Fatalf("the Java getter %s returned %q, want %q", path, got, s.values[i])
		}
	}
	encoded, err := hex.DecodeString(response[0])
	must(t, err)
	got := s.message.ProtoReflect().New().Interface()
	must(t, proto.Unmarshal(encoded, got))
	if !proto.Equal(got, s.message) {
		t.Fatalf("the Java encoding decodes to\n%v\nwant\n%v", got, s.message)
	}
}

func (s *codecSample) expect(path string, value any) {
	s.paths = append(s.paths, path)
	s.values = append(s.values, fmt.Sprint(value))
}

// expectMessage expects the value of every field, and clears the operations that the Java client must drop.
func (s *codecSample) expectMessage(prefix string, message protoreflect.Message) {
	owner, fields := string(message.Descriptor().Name()), message.Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		isOperation := (owner == "Request" || owner == "Response") && field.ContainingOneof() != nil
		if isOperation && !slices.Contains(s.operations, owner+"."+string(field.Name())) {
			message.Clear(field)
			continue
		}
		name := strings.ToUpper(field.JSONName()[:1]) + field.JSONName()[1:]
		getter, value := prefix+"get"+name, message.Get(field)
		switch {
		case field.IsMap():
			s.expect(getter+"Count", value.Map().Len())
			for key, entry := range value.Map().Range {
				s.expectValue(getter+"Map."+key.String(), field.MapValue(), entry)
			}
		case field.IsList():
			s.expect(getter+"Count", value.List().Len())
			for j := range value.List().Len() {
				s.expectValue(fmt.Sprint(getter, "List.", j), field, value.List().Get(j))
			}
		case field.Message() != nil && !message.Has(field):
			s.expect(prefix+"has"+name, false)
		default:
			s.expectValue(getter, field, value)
		}
	}
}

func (s *codecSample) expectValue(path string, field protoreflect.FieldDescriptor, value protoreflect.Value) {
	switch field.Kind() {
	case protoreflect.MessageKind:
		s.expectMessage(path+".", value.Message())
	case protoreflect.EnumKind:
		s.expect(path, field.Enum().Values().ByNumber(value.Enum()).Name())
	case protoreflect.StringKind:
		s.expect(path, hex.EncodeToString([]byte(value.String())))
	case protoreflect.BytesKind:
		s.expect(path, hex.EncodeToString(value.Bytes()))
	case protoreflect.Uint32Kind: // Java has only signed integers.
		s.expect(path, int32(value.Uint()))
	case protoreflect.Uint64Kind:
		s.expect(path, int64(value.Uint()))
	default:
		s.expect(path, value.Interface())
	}
}

// fillRandomly sets most fields of a message, and one member of its oneof.
func fillRandomly(random *rand.Rand, message protoreflect.Message, depth int) {
	const maxDepth, batchSize = 6, 10
	fields := message.Descriptor().Fields()
	var member protoreflect.FieldDescriptor
	if oneofs := message.Descriptor().Oneofs(); oneofs.Len() > 0 {
		member = oneofs.Get(0).Fields().Get(random.IntN(oneofs.Get(0).Fields().Len()))
	}
	for i := range fields.Len() {
		field := fields.Get(i)
		count := random.IntN(3)
		if depth == 0 {
			count = batchSize
		}
		if depth > maxDepth || (field != member && (count == 0 || field.ContainingOneof() != nil)) {
			continue
		}
		switch {
		case field.IsMap():
			for j := range count {
				key := protoreflect.ValueOfString(fmt.Sprint("key", j)).MapKey()
				message.Mutable(field).Map().Set(key, randomScalar(random, field.MapValue()))
			}
		case field.IsList() && field.Message() != nil:
			for range count {
				fillRandomly(random, message.Mutable(field).List().AppendMutable().Message(), depth+1)
			}
		case field.IsList():
			for range count {
				message.Mutable(field).List().Append(randomScalar(random, field))
			}
		case field.Message() != nil:
			fillRandomly(random, message.Mutable(field).Message(), depth+1)
		default:
			message.Set(field, randomScalar(random, field))
		}
	}
}

// randomScalar returns numbers of every length and sign, and texts with characters of every length.
func randomScalar(random *rand.Rand, field protoreflect.FieldDescriptor) protoreflect.Value {
	number := int64(random.Uint64()) >> random.IntN(64)
	text := strings.Repeat([]string{"", "a\x00", "ä€", "🐚"}[random.IntN(4)], 1<<random.IntN(7))
	switch field.Kind() {
	case protoreflect.BoolKind:
		return protoreflect.ValueOfBool(true)
	case protoreflect.EnumKind:
		return protoreflect.ValueOfEnum(field.Enum().Values().Get(random.IntN(field.Enum().Values().Len())).Number())
	case protoreflect.StringKind:
		return protoreflect.ValueOfString(text)
	case protoreflect.BytesKind:
		return protoreflect.ValueOfBytes([]byte(text[:len(text)/2]))
	case protoreflect.Int32Kind, protoreflect.Sint32Kind:
		return protoreflect.ValueOfInt32(int32(number))
	case protoreflect.Uint32Kind:
		return protoreflect.ValueOfUint32(uint32(number))
	case protoreflect.Uint64Kind:
		return protoreflect.ValueOfUint64(uint64(number))
	default:
		return protoreflect.ValueOfInt64(number)
	}
}
