package httpapi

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

// serverSetFields are not parameters of routes whose session lives as long as the connection, because the node sets them.
var serverSetFields = []protoreflect.Name{"session", "sequence", "acked", "nonce", "lease", "id", "created_unix_ms"}

// prefixParameter is the query parameter that selects the keys to list by prefix.
const prefixParameter = "prefix"

// orParameter is the query parameter that names an alternative lock, which may be granted instead of the lock in the path.
const orParameter = "or"

// hiddenClaimFields are not parameters. "any" is implied by orParameter. "keep" enables lock caching, but HTTP clients cannot be
// told to return a cached lock.
var hiddenClaimFields = []protoreflect.Name{"any", "keep"}

// parseRequest builds the route's messages from the path, the query parameters and the body of an HTTP request.
func (r route) parseRequest(w http.ResponseWriter, q *http.Request) ([]proto.Message, *api.Error) {
	parts := r.newMessages()
	if r.bodyIsValue {
		value, err := io.ReadAll(http.MaxBytesReader(w, q.Body, store.MaxValue))
		if err != nil {
			return nil, invalidArgument("cannot read the value: %v: it must be at most %d bytes", err, store.MaxValue)
		}
		parts[1].(*api.PutOp).Value = value
	}
	for _, name := range r.pathParameters() {
		if err := r.setParameter(parts, name, []string{q.PathValue(name)}); err != nil {
			return nil, invalidArgument("%s: %v", name, err)
		}
	}
	values, err := url.ParseQuery(q.URL.RawQuery)
	if err != nil {
		return nil, invalidArgument("cannot parse the parameters: %v", err)
	}
	if r.watchSpace != nil {
		values.Del(afterParameter)
	}
	if r.listsKeys {
		prefix, q := values.Get(prefixParameter), parts[0].(*api.RangeRequest)
		q.Key, q.RangeEnd = []byte(cmp.Or(prefix, "\x00")), []byte(store.PrefixEnd(prefix)) // \x00 is the smallest possible key
		values.Del(prefixParameter)
	}
	var others []string
	if r.acquiresLock {
		others = values[orParameter]
		values.Del(orParameter)
	}
	for name, list := range values {
		if slices.Contains(r.pathParameters(), name) {
			return nil, invalidArgument("%s: already given in the path", name)
		}
		if err := r.setParameter(parts, name, list); err != nil {
			return nil, invalidArgument("%s: %v", name, err)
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

func invalidArgument(format string, args ...any) *api.Error {
	return &api.Error{Code: api.Code_INVALID_ARGUMENT, Message: fmt.Sprintf(format, args...), Definite: true}
}

// pathParameters returns the names of the wildcards in the route's path.
func (r route) pathParameters() (names []string) {
	for segment := range strings.SplitSeq(r.path, "/") {
		if name, ok := strings.CutPrefix(segment, "{"); ok {
			names = append(names, strings.TrimSuffix(name, "}"))
		}
	}
	return names
}

// parameterFields returns the message fields that path and query parameters may set, one for each JSON name.
func (r route) parameterFields(parts []proto.Message) (all []protoreflect.FieldDescriptor) {
	seen := map[string]bool{}
	for _, m := range parts {
		list := m.ProtoReflect().Descriptor().Fields()
		for i := range list.Len() {
			f := list.Get(i)
			given := f.Kind() != protoreflect.MessageKind || f.IsMap()
			if (r.newHoldSpec != nil && slices.Contains(serverSetFields, f.Name())) ||
				(r.acquiresLock && slices.Contains(hiddenClaimFields, f.Name())) {
				given = false
			}
			if given && isSettableField(m, f.Name()) && !seen[f.JSONName()] {
				seen[f.JSONName()] = true
				all = append(all, f)
			}
		}
	}
	return all
}

// isSettableField reports whether a parameter may set a field of a message. In a TxnRequest only the cell may be set, because
// its session field is for sequence numbers, whereas the session parameter means the session that owns the key.
func isSettableField(m proto.Message, field protoreflect.Name) bool {
	_, txn := m.(*api.TxnRequest)
	return !txn || field == "cell"
}

// setParameter sets the named field in every message that has it.
func (r route) setParameter(parts []proto.Message, name string, values []string) error {
	known := []string{}
	if r.acquiresLock {
		known = append(known, orParameter)
	}
	for _, f := range r.parameterFields(parts) {
		if f.JSONName() != name && f.TextName() != name {
			known = append(known, f.JSONName())
			continue
		}
		for _, m := range parts {
			if f := m.ProtoReflect().Descriptor().Fields().ByName(f.Name()); f != nil && isSettableField(m, f.Name()) {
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
			v, err := parseValue(f, text)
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
	v, err := parseValue(f, values[0])
	if err == nil {
		m.Set(f, v)
	}
	return err
}

// parseValue parses a parameter's text as a value for field f.
func parseValue(f protoreflect.FieldDescriptor, text string) (v protoreflect.Value, err error) {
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
			names[i] = string(values.Get(i).Name())
			if strings.EqualFold(names[i], text) {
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
