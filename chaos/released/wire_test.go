package released

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend/etcd/queue"
)

// TestWireProtocolIsCompatibleWithNewestRelease checks that every method, field and enum value of the released contracts still has the same
// number, name, type and cardinality.
func TestWireProtocolIsCompatibleWithNewestRelease(t *testing.T) {
	for _, c := range []struct {
		generated string // The file with the generated code, in the source of the release.
		current   protoreflect.FileDescriptor
		minLines  int
	}{
		{"api/conch.pb.go", api.File_conch_proto, 500},
		{"frontend/etcd/queue/queue.pb.go", queue.File_queue_proto, 30},
	} {
		t.Run(c.current.Path(), func(t *testing.T) {
			old := describeContract(releasedWire(t, filepath.Join(Newest().NeedSource(t), c.generated)))
			if len(old) < c.minLines {
				t.Fatalf("the description of the released proto file has %d lines, want at least %d", len(old), c.minLines)
			}
			for _, line := range missingLines(old, describeContract(c.current)) {
				t.Errorf("the released definition %q is missing or changed in the current proto file, want it unchanged", line)
			}
		})
	}
	if got := missingLines([]string{"a = 1", "b = 2"}, []string{"a = 1", "b = 3", "c = 4"}); !slices.Equal(got, []string{"b = 2"}) {
		t.Errorf("missingLines = %q, want only %q", got, "b = 2")
	}
}

// missingLines returns the lines of from that do not occur in the list in.
func missingLines(from, in []string) []string {
	return slices.DeleteFunc(slices.Clone(from), func(line string) bool { return slices.Contains(in, line) })
}

// describeContract describes a proto file, with one line for each part that a peer depends on.
func describeContract(file protoreflect.FileDescriptor) []string {
	var out []string
	enums := func(all protoreflect.EnumDescriptors) {
		for i := range all.Len() {
			values := all.Get(i).Values()
			for j := range values.Len() {
				out = append(out, fmt.Sprintf("%s.%s = %d", all.Get(i).FullName(), values.Get(j).Name(), values.Get(j).Number()))
			}
		}
	}
	var messages func(all protoreflect.MessageDescriptors)
	messages = func(all protoreflect.MessageDescriptors) {
		for i := range all.Len() {
			m := all.Get(i)
			out = append(out, string(m.FullName()))
			for j := range m.Fields().Len() {
				out = append(out, describeField(m.Fields().Get(j)))
			}
			enums(m.Enums())
			messages(m.Messages())
		}
	}
	enums(file.Enums())
	messages(file.Messages())
	for i := range file.Services().Len() {
		methods := file.Services().Get(i).Methods()
		for j := range methods.Len() {
			m := methods.Get(j)
			out = append(out, fmt.Sprintf("rpc %s(%s, stream %t) returns (%s, stream %t)",
				m.FullName(), m.Input().FullName(), m.IsStreamingClient(), m.Output().FullName(), m.IsStreamingServer()))
		}
	}
	return out
}

func describeField(f protoreflect.FieldDescriptor) string {
	kind := f.Kind().String()
	switch {
	case f.Message() != nil:
		kind = string(f.Message().FullName())
	case f.Enum() != nil:
		kind = string(f.Enum().FullName())
	}
	out := fmt.Sprintf("%s = %d, %s %s, in JSON %s", f.FullName(), f.Number(), f.Cardinality(), kind, f.JSONName())
	if f.IsPacked() {
		out += ", packed"
	}
	if f.HasPresence() {
		out += ", with presence"
	}
	if f.ContainingOneof() != nil {
		out += ", in oneof " + string(f.ContainingOneof().Name())
	}
	return out
}

// releasedWire returns a released contract. It reads the descriptor from the string constant in the generated code.
func releasedWire(t *testing.T, source string) protoreflect.FileDescriptor {
	t.Helper()
	parsed, err := parser.ParseFile(token.NewFileSet(), source, nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	var raw strings.Builder
	ast.Inspect(parsed, func(n ast.Node) bool {
		spec, ok := n.(*ast.ValueSpec)
		if !ok || !strings.HasSuffix(spec.Names[0].Name, "_proto_rawDesc") {
			return true
		}
		ast.Inspect(spec.Values[0], func(n ast.Node) bool {
			if literal, ok := n.(*ast.BasicLit); ok {
				part, err := strconv.Unquote(literal.Value)
				if err != nil {
					t.Fatal(err)
				}
				raw.WriteString(part)
			}
			return true
		})
		return false
	})
	var file descriptorpb.FileDescriptorProto
	if err := proto.Unmarshal([]byte(raw.String()), &file); err != nil {
		t.Fatal(err)
	}
	described, err := protodesc.NewFile(&file, protoregistry.GlobalFiles)
	if err != nil {
		t.Fatal(err)
	}
	return described
}
