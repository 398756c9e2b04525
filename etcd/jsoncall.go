package etcd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
)

// jsonCall is a call of a method as JSON.
type jsonCall struct {
	ctx    context.Context
	body   *body
	in     *json.Decoder // of body
	w      http.ResponseWriter
	stream bool // the method has a stream
	begun  bool // something was sent on it
}

// remote is the address of a client.
type remote string

// Network implements [net.Addr].
func (remote) Network() string { return "tcp" }

// String implements [net.Addr].
func (r remote) String() string { return string(r) }

// newJSONCall begins a call. Its context lasts until end is called, or as long as the client allows with the header
// Grpc-Timeout.
func newJSONCall(w http.ResponseWriter, r *http.Request) (c *jsonCall, end func(), err error) {
	md := metadata.MD{}
	for name, values := range r.Header {
		if key, ok := strings.CutPrefix(strings.ToLower(name), "grpc-metadata-"); ok {
			md[key] = values
		}
	}
	c = &jsonCall{body: &body{from: r.Body}, w: w}
	c.in = json.NewDecoder(c.body)
	if who, _ := coordinator.CallerOf(r.Context()); who.Conn != nil {
		c.body.conn, _ = who.Conn.(completer)
	}
	ctx := metadata.NewIncomingContext(peer.NewContext(r.Context(), &peer.Peer{Addr: remote(r.RemoteAddr)}), md)
	c.ctx, end = context.WithCancel(ctx)
	if allowed := r.Header.Get("Grpc-Timeout"); allowed != "" {
		after, err := timeoutOf(allowed)
		if err != nil {
			return c, end, err
		}
		c.ctx, end = context.WithTimeout(ctx, after)
	}
	return c, end, nil
}

// timeoutUnits are those of gRPC.
var timeoutUnits = map[byte]time.Duration{
	'H': time.Hour, 'M': time.Minute, 'S': time.Second, 'm': time.Millisecond, 'u': time.Microsecond, 'n': time.Nanosecond,
}

// timeoutOf reads a timeout as gRPC writes it: up to eight digits and a unit.
func timeoutOf(text string) (time.Duration, error) {
	digits := text[:len(text)-1]
	n, err := strconv.ParseUint(digits, 10, 32)
	unit := timeoutUnits[text[len(text)-1]]
	if err != nil || unit == 0 || len(digits) > 8 {
		return 0, status.Errorf(codes.InvalidArgument, "conch: invalid Grpc-Timeout header %q: must be up to eight digits followed by H, M, S, m, u or n", text)
	}
	return time.Duration(n) * unit, nil
}

// errLongRequest has the code with which gRPC refuses such a message.
var errLongRequest = status.Errorf(codes.ResourceExhausted, "conch: the request exceeds the limit of %d MiB", maxRequest>>20)

// completer counts what a connection has read of a message.
type completer interface{ Complete() }

// body reads a request with any number of messages, each of which has a bound.
type body struct {
	from io.Reader
	conn completer // nil: not known
	read int       // since the last message was complete
}

// Read implements io.Reader.
func (b *body) Read(p []byte) (int, error) {
	if b.read >= maxBody {
		return 0, errLongRequest
	}
	n, err := b.from.Read(p[:min(len(p), maxBody-b.read)])
	b.read += n
	return n, err
}

// complete notes that a message was read.
func (b *body) complete() {
	if b.read = 0; b.conn != nil {
		b.conn.Complete()
	}
}

// receiveOnly reads the one message of a body. As with etcd, none is an empty one.
func (c *jsonCall) receiveOnly(m any) error {
	if err := c.receive(m); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// receive reads the next message of the body.
func (c *jsonCall) receive(m any) error {
	var text json.RawMessage
	err := c.in.Decode(&text)
	if errors.Is(err, io.EOF) || errors.Is(err, errLongRequest) {
		return err
	}
	c.body.complete()
	if err == nil {
		err = api.MeasureJSON(text)
	}
	if err == nil {
		err = protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(text, m.(proto.Message))
	}
	if err == nil && proto.Size(m.(proto.Message)) > maxRequest {
		return errLongRequest
	}
	if err != nil {
		return status.Errorf(codes.InvalidArgument, "conch: the request body is not valid JSON for this method: %v", err)
	}
	return nil
}

// asJSON is how the gateway writes messages.
var asJSON = coordinator.JSON{Name: protoreflect.FieldDescriptor.TextName}

// encode encodes a small message.
func encode(m proto.Message) []byte {
	var out bytes.Buffer
	_ = asJSON.Write(&out, m) // writing to memory does not fail
	return out.Bytes()
}

// answer writes an answer, a part after the other.
func (c *jsonCall) answer(o *outgoing) {
	c.w.Header().Set("Content-Type", "application/json")
	if err := o.writeJSON(c.w); err != nil {
		panic(http.ErrAbortHandler) // the client is gone, or has to see that the answer is not whole
	}
}

// refusedCall is the JSON of an error. Older clients read the first field, newer ones the others.
type refusedCall struct {
	Error   any    `json:"error"` // the text; on a stream a refusedStream
	Message string `json:"message"`
	Code    uint32 `json:"code"`
}

// refusedStream is an error on a stream. Newer clients read the first two fields, older ones the others.
type refusedStream struct {
	Code       uint32 `json:"code"`
	Message    string `json:"message"`
	GRPCCode   uint32 `json:"grpc_code"`
	HTTPCode   int    `json:"http_code"`
	HTTPStatus string `json:"http_status"`
}

// refuse answers with an error. Behind messages of a stream it is one more of them.
func (c *jsonCall) refuse(err error) {
	st := status.Convert(err)
	if !c.stream {
		refuseJSON(c.w, st, st.Message())
		return
	}
	code := httpStatus(st.Code())
	e := refusedStream{uint32(st.Code()), st.Message(), uint32(st.Code()), code, http.StatusText(code)}
	if !c.begun {
		refuseJSON(c.w, st, e)
		return
	}
	_ = json.NewEncoder(c.w).Encode(map[string]refusedStream{"error": e}) // the client is gone
}

func refuseJSON(w http.ResponseWriter, st *status.Status, e any) {
	if st.Code() == codes.Unauthenticated {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	writeJSON(w, httpStatus(st.Code()), refusedCall{Error: e, Message: st.Message(), Code: uint32(st.Code())})
}

// httpStatus is the status over HTTP for a code of gRPC.
func httpStatus(code codes.Code) int {
	switch code {
	case codes.InvalidArgument, codes.FailedPrecondition, codes.OutOfRange:
		return http.StatusBadRequest
	case codes.Unauthenticated:
		return http.StatusUnauthorized
	case codes.PermissionDenied:
		return http.StatusForbidden
	case codes.NotFound:
		return http.StatusNotFound
	case codes.AlreadyExists, codes.Aborted:
		return http.StatusConflict
	case codes.ResourceExhausted:
		return http.StatusTooManyRequests
	case codes.Unimplemented:
		return http.StatusNotImplemented
	case codes.Unavailable:
		return http.StatusServiceUnavailable
	case codes.DeadlineExceeded:
		return http.StatusGatewayTimeout
	}
	return http.StatusInternalServerError
}

// jsonStream is a stream whose messages are lines of JSON. It implements [grpc.ServerStream].
type jsonStream struct{ *jsonCall }

func (s *jsonStream) SetHeader(metadata.MD) error  { return nil }
func (s *jsonStream) SendHeader(metadata.MD) error { return nil }
func (s *jsonStream) SetTrailer(metadata.MD)       {}
func (s *jsonStream) Context() context.Context     { return s.ctx }
func (s *jsonStream) RecvMsg(m any) error          { return s.receive(m) }

// SendMsg writes a line.
func (s *jsonStream) SendMsg(m any) error {
	if !s.begun {
		s.begun = true
		s.w.Header().Set("Content-Type", "application/json")
	}
	_, err := io.WriteString(s.w, `{"result":`)
	if err == nil {
		err = asJSON.Write(s.w, m.(proto.Message))
	}
	if err == nil {
		_, err = io.WriteString(s.w, "}\n")
	}
	if err != nil {
		return err
	}
	return http.NewResponseController(s.w).Flush()
}
