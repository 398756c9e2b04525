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

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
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

// jsonCall is one call of a gRPC method through the JSON gateway.
type jsonCall struct {
	ctx             context.Context
	body            *limitedBody
	decoder         *json.Decoder // reads from body
	w               http.ResponseWriter
	isStream        bool
	responseStarted bool // a message has already been sent on the stream
}

// remoteAddr is a client's address as a [net.Addr].
type remoteAddr string

// Network implements [net.Addr].
func (remoteAddr) Network() string { return "tcp" }

// String implements [net.Addr].
func (r remoteAddr) String() string { return string(r) }

// newJSONCall starts a call. The call's context ends when end is called, or when the timeout in the Grpc-Timeout header expires.
func newJSONCall(w http.ResponseWriter, r *http.Request) (c *jsonCall, end func(), err error) {
	md := metadata.MD{}
	for name, values := range r.Header {
		if key, ok := strings.CutPrefix(strings.ToLower(name), "grpc-metadata-"); ok {
			md[key] = values
		}
	}
	c = &jsonCall{body: &limitedBody{reader: r.Body}, w: w}
	c.decoder = json.NewDecoder(c.body)
	if who, _ := coordinator.CallerOf(r.Context()); who.Conn != nil {
		c.body.conn, _ = who.Conn.(messageCompleter)
	}
	ctx := metadata.NewIncomingContext(peer.NewContext(r.Context(), &peer.Peer{Addr: remoteAddr(r.RemoteAddr)}), md)
	c.ctx, end = context.WithCancel(ctx)
	if allowed := r.Header.Get("Grpc-Timeout"); allowed != "" {
		after, err := parseGRPCTimeout(allowed)
		if err != nil {
			return c, end, err
		}
		c.ctx, end = context.WithTimeout(ctx, after)
	}
	return c, end, nil
}

// timeoutUnits maps the unit letters of the Grpc-Timeout header to durations.
var timeoutUnits = map[byte]time.Duration{
	'H': time.Hour, 'M': time.Minute, 'S': time.Second, 'm': time.Millisecond, 'u': time.Microsecond, 'n': time.Nanosecond,
}

// parseGRPCTimeout parses a Grpc-Timeout header: up to eight digits and a unit.
func parseGRPCTimeout(text string) (time.Duration, error) {
	digits := text[:len(text)-1]
	n, err := strconv.ParseUint(digits, 10, 32)
	unit := timeoutUnits[text[len(text)-1]]
	if err != nil || unit == 0 || len(digits) > 8 {
		return 0, status.Errorf(codes.InvalidArgument,
			"conch: invalid Grpc-Timeout header %q: must be up to eight digits followed by H, M, S, m, u or n", text)
	}
	return time.Duration(n) * unit, nil
}

// errRequestTooLarge has the same status code that gRPC returns for an oversized message.
var errRequestTooLarge = status.Errorf(codes.ResourceExhausted, "conch: the request exceeds the limit of %d MiB", maxRequestBytes>>20)

// messageCompleter is a connection that counts the bytes of a partly read message. Complete resets the count.
type messageCompleter interface{ Complete() }

// limitedBody reads a request body with any number of messages, and limits the size of each message.
type limitedBody struct {
	reader    io.Reader
	conn      messageCompleter // nil if the connection is unknown
	bytesRead int              // bytes read since the end of the previous message
}

// Read implements io.Reader.
func (b *limitedBody) Read(p []byte) (int, error) {
	if b.bytesRead >= maxJSONBytes {
		return 0, errRequestTooLarge
	}
	n, err := b.reader.Read(p[:min(len(p), maxJSONBytes-b.bytesRead)])
	b.bytesRead += n
	return n, err
}

// finishMessage resets the size limit after a whole message has been read.
func (b *limitedBody) finishMessage() {
	b.bytesRead = 0
	if b.conn != nil {
		b.conn.Complete()
	}
}

// receiveSingle reads the only message of a unary call. As with etcd, an empty body is an empty message.
func (c *jsonCall) receiveSingle(m any) error {
	if err := c.receive(m); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// receive reads the next message of the body.
func (c *jsonCall) receive(m any) error {
	var text json.RawMessage
	err := c.decoder.Decode(&text)
	if errors.Is(err, io.EOF) || errors.Is(err, errRequestTooLarge) {
		return err
	}
	c.body.finishMessage()
	if err == nil {
		err = api.MeasureJSON(text)
	}
	if err == nil {
		err = protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(text, m.(proto.Message))
	}
	if err == nil && proto.Size(m.(proto.Message)) > maxRequestBytes {
		return errRequestTooLarge
	}
	if err != nil {
		return status.Errorf(codes.InvalidArgument, "conch: the request body is not valid JSON for this method: %v", err)
	}
	return nil
}

// jsonEncoding encodes the gateway's responses, with the field names of the .proto files.
var jsonEncoding = coordinator.JSON{Name: protoreflect.FieldDescriptor.TextName}

// encodeJSON returns a small message as JSON.
func encodeJSON(m proto.Message) []byte {
	var out bytes.Buffer
	_ = jsonEncoding.Write(&out, m) // writing to memory does not fail
	return out.Bytes()
}

// writeResponse writes a response as JSON, one part at a time.
func (c *jsonCall) writeResponse(o *pendingResponse) {
	c.w.Header().Set("Content-Type", "application/json")
	if err := o.writeJSON(c.w); err != nil {
		panic(http.ErrAbortHandler) // closes the connection, so that the client cannot mistake a truncated response for a complete one
	}
}

// jsonError is the JSON body of an error response. Older etcd clients read Error, and newer clients read Message and Code.
type jsonError struct {
	Error   any    `json:"error"` // the error text, or a jsonStreamError for a streaming call
	Message string `json:"message"`
	Code    uint32 `json:"code"`
}

// jsonStreamError is an error on a JSON stream. Newer etcd clients read Code and Message, and older clients read the other
// fields.
type jsonStreamError struct {
	Code       uint32 `json:"code"`
	Message    string `json:"message"`
	GRPCCode   uint32 `json:"grpc_code"`
	HTTPCode   int    `json:"http_code"`
	HTTPStatus string `json:"http_status"`
}

// writeError sends an error response. If a stream has already sent messages, the error is sent as one more message.
func (c *jsonCall) writeError(err error) {
	st := status.Convert(err)
	if !c.isStream {
		writeJSONError(c.w, st, st.Message())
		return
	}
	code := runtime.HTTPStatusFromCode(st.Code())
	e := jsonStreamError{uint32(st.Code()), st.Message(), uint32(st.Code()), code, http.StatusText(code)}
	if !c.responseStarted {
		writeJSONError(c.w, st, e)
		return
	}
	_ = json.NewEncoder(c.w).Encode(map[string]jsonStreamError{"error": e}) // a write only fails if the client has disconnected
}

func writeJSONError(w http.ResponseWriter, st *status.Status, e any) {
	if st.Code() == codes.Unauthenticated {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	writeJSON(w, runtime.HTTPStatusFromCode(st.Code()), jsonError{Error: e, Message: st.Message(), Code: uint32(st.Code())})
}

// jsonStream is a stream whose messages are lines of JSON. It implements [grpc.ServerStream].
type jsonStream struct{ *jsonCall }

func (s *jsonStream) SetHeader(metadata.MD) error  { return nil }
func (s *jsonStream) SendHeader(metadata.MD) error { return nil }
func (s *jsonStream) SetTrailer(metadata.MD)       {}
func (s *jsonStream) Context() context.Context     { return s.ctx }
func (s *jsonStream) RecvMsg(m any) error          { return s.receive(m) }

// SendMsg writes a message as one line of JSON, and flushes it.
func (s *jsonStream) SendMsg(m any) error {
	if !s.responseStarted {
		s.responseStarted = true
		s.w.Header().Set("Content-Type", "application/json")
	}
	_, err := io.WriteString(s.w, `{"result":`)
	if err == nil {
		err = jsonEncoding.Write(s.w, m.(proto.Message))
	}
	if err == nil {
		_, err = io.WriteString(s.w, "}\n")
	}
	if err != nil {
		return err
	}
	return http.NewResponseController(s.w).Flush()
}
