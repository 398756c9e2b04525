package rest

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/store"
)

// ownFields are set by the node for a session of a connection.
var ownFields = []protoreflect.Name{"session", "sequence", "acked", "nonce", "lease", "id"}

// prefixParameter is how the listed keys begin.
const prefixParameter = "prefix"

// orParameter is another lock that may be granted instead of the one in the path.
const orParameter = "or"

// claimFields are no parameters: any follows from orParameter, and these clients are not told when to give a kept lock back.
var claimFields = []protoreflect.Name{"any", "keep"}

// read returns the messages of a request, with what its path and its parameters say.
func (r route) read(w http.ResponseWriter, q *http.Request) ([]proto.Message, *api.Error) {
	parts := r.parts()
	if r.body {
		value, err := io.ReadAll(http.MaxBytesReader(w, q.Body, store.MaxValue))
		if err != nil {
			return nil, invalid("cannot read the value: %v: it must be at most %d bytes", err, store.MaxValue)
		}
		parts[1].(*api.PutOp).Value = value
	}
	for _, name := range r.wildcards() {
		if err := r.set(parts, name, []string{q.PathValue(name)}); err != nil {
			return nil, invalid("%s: %v", name, err)
		}
	}
	values, err := url.ParseQuery(q.URL.RawQuery)
	if err != nil {
		return nil, invalid("cannot parse the parameters: %v", err)
	}
	if r.watches != nil {
		values.Del(afterParameter)
	}
	if r.lists {
		prefix, q := values.Get(prefixParameter), parts[0].(*api.RangeRequest)
		q.Key, q.RangeEnd = []byte(cmp.Or(prefix, "\x00")), []byte(store.PrefixEnd(prefix)) // no key comes before \x00
		values.Del(prefixParameter)
	}
	var others []string
	if r.claims {
		others = values[orParameter]
		values.Del(orParameter)
	}
	for name, list := range values {
		if slices.Contains(r.wildcards(), name) {
			return nil, invalid("%s: already given in the path", name)
		}
		if err := r.set(parts, name, list); err != nil {
			return nil, invalid("%s: %v", name, err)
		}
	}
	for _, name := range others {
		q := parts[0].(*api.AcquireRequest)
		item := proto.CloneOf(q.Items[0])
		item.Name = name
		q.Items, q.Any = append(q.Items, item), true
	}
	return parts, nil
}

func invalid(format string, args ...any) *api.Error {
	return &api.Error{Code: api.Code_INVALID_ARGUMENT, Message: fmt.Sprintf(format, args...), Definite: true}
}

// wildcards are the names in the path.
func (r route) wildcards() (names []string) {
	for _, segment := range strings.Split(r.path, "/") {
		if name, ok := strings.CutPrefix(segment, "{"); ok {
			names = append(names, strings.TrimSuffix(name, "}"))
		}
	}
	return names
}

// fields are what path and parameters may set, by their names in JSON.
func (r route) fields(parts []proto.Message) (all []protoreflect.FieldDescriptor) {
	seen := map[string]bool{}
	for _, m := range parts {
		list := m.ProtoReflect().Descriptor().Fields()
		for i := range list.Len() {
			f := list.Get(i)
			given := f.Kind() != protoreflect.MessageKind || f.IsMap()
			if r.holds != nil && slices.Contains(ownFields, f.Name()) || r.claims && slices.Contains(claimFields, f.Name()) {
				given = false
			}
			if given && takes(m, f.Name()) && !seen[f.JSONName()] {
				seen[f.JSONName()] = true
				all = append(all, f)
			}
		}
	}
	return all
}

// takes reports whether a parameter may set a field of a message. Of a transaction that is the cell alone: its session is that of
// its sequence, and not the one that a key belongs to.
func takes(m proto.Message, field protoreflect.Name) bool {
	_, txn := m.(*api.TxnRequest)
	return !txn || field == "cell"
}

// set sets the field of a name in every message that has it.
func (r route) set(parts []proto.Message, name string, values []string) error {
	known := []string{}
	if r.claims {
		known = append(known, orParameter)
	}
	for _, f := range r.fields(parts) {
		if f.JSONName() != name && f.TextName() != name {
			known = append(known, f.JSONName())
			continue
		}
		for _, m := range parts {
			if f := m.ProtoReflect().Descriptor().Fields().ByName(f.Name()); f != nil && takes(m, f.Name()) {
				if err := setField(m.ProtoReflect(), f, values); err != nil {
					return err
				}
			}
		}
		return nil
	}
	return fmt.Errorf("unknown parameter: this route accepts %s", strings.Join(known, ", "))
}

func setField(m protoreflect.Message, f protoreflect.FieldDescriptor, values []string) error {
	if f.IsMap() {
		entries := m.Mutable(f).Map()
		for _, v := range values {
			key, value, ok := strings.Cut(v, "=")
			if !ok {
				return fmt.Errorf("%q must be KEY=VALUE", v)
			}
			entries.Set(protoreflect.ValueOfString(key).MapKey(), protoreflect.ValueOfString(value))
		}
		return nil
	}
	if f.IsList() {
		for _, text := range values {
			v, err := parse(f, text)
			if err != nil {
				return err
			}
			m.Mutable(f).List().Append(v)
		}
		return nil
	}
	if len(values) != 1 {
		return fmt.Errorf("given %d times: must be given only once", len(values))
	}
	v, err := parse(f, values[0])
	if err == nil {
		m.Set(f, v)
	}
	return err
}

// parse reads the text of a value.
func parse(f protoreflect.FieldDescriptor, text string) (v protoreflect.Value, err error) {
	switch f.Kind() {
	case protoreflect.StringKind:
		return protoreflect.ValueOfString(text), nil
	case protoreflect.BytesKind:
		return protoreflect.ValueOfBytes([]byte(text)), nil
	case protoreflect.BoolKind:
		switch text {
		case "", "true":
			return protoreflect.ValueOfBool(true), nil
		case "false":
			return protoreflect.ValueOfBool(false), nil
		}
		return v, fmt.Errorf("%q must be true or false", text)
	case protoreflect.EnumKind:
		values := f.Enum().Values()
		names := make([]string, values.Len())
		for i := range names {
			if names[i] = string(values.Get(i).Name()); strings.EqualFold(names[i], text) {
				return protoreflect.ValueOfEnum(values.Get(i).Number()), nil
			}
		}
		return v, fmt.Errorf("%q must be one of %s", text, strings.Join(names, ", "))
	case protoreflect.Uint64Kind, protoreflect.Uint32Kind:
		bits := 64
		if f.Kind() == protoreflect.Uint32Kind {
			bits = 32
		}
		n, err := strconv.ParseUint(text, 10, bits)
		if err != nil {
			return v, fmt.Errorf("%q must be an integer between 0 and %d", text, uint64(1)<<bits-1)
		}
		if bits == 32 {
			return protoreflect.ValueOfUint32(uint32(n)), nil
		}
		return protoreflect.ValueOfUint64(n), nil
	case protoreflect.Sint32Kind:
		n, err := strconv.ParseInt(text, 10, 32)
		if err != nil {
			return v, fmt.Errorf("%q must be a 32-bit integer", text)
		}
		return protoreflect.ValueOfInt32(int32(n)), nil
	}
	return v, fmt.Errorf("fields of kind %v cannot be set as parameters", f.Kind())
}
