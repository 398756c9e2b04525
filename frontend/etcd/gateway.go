package etcd

import (
	"net/http"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// maxJSONBytes limits the size of a JSON request. It is above the gRPC limit, because base64 makes byte fields a third larger.
const maxJSONBytes = 2 * maxRequestBytes

// grpcService is a gRPC service that is also served as JSON over HTTP/1.1.
type grpcService struct {
	desc *grpc.ServiceDesc
	impl any
	// pathPrefix is the HTTP path to which the lower-case method name is appended. If it is empty, the paths come from the
	// service's protobuf descriptor.
	pathPrefix string
}

// jsonGateway serves the methods of all gRPC services as JSON over HTTP/1.1, under /v3/.
type jsonGateway struct {
	methods    map[string]http.HandlerFunc
	webSockets *webSocketServer
}

// newGateway returns the JSON gateway for services. The gateway calls the methods directly, with the same interceptors as gRPC.
func (n *server) newGateway(services []grpcService) *jsonGateway {
	g := &jsonGateway{methods: map[string]http.HandlerFunc{}, webSockets: &webSocketServer{n.lifecycle}}
	for _, s := range services {
		for _, m := range s.desc.Methods {
			for _, path := range s.httpPaths(m.MethodName) {
				g.methods[path] = n.unaryJSONHandler(s.impl, m)
			}
		}
		for _, m := range s.desc.Streams {
			info := &grpc.StreamServerInfo{
				FullMethod:     "/" + s.desc.ServiceName + "/" + m.StreamName,
				IsClientStream: m.ClientStreams,
				IsServerStream: true,
			}
			for _, path := range s.httpPaths(m.StreamName) {
				g.methods[path] = n.streamJSONHandler(s.impl, m.Handler, info)
			}
		}
	}
	return g
}

// ServeHTTP implements [http.Handler].
func (g *jsonGateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	method := g.methods[strings.Replace(r.URL.Path, "/v3beta/", "/v3/", 1)]
	switch {
	case method == nil:
		(&jsonCall{w: w}).writeError(status.Error(codes.NotFound, "Not Found"))
	case isWebSocketUpgrade(r):
		g.webSockets.serve(w, r, method)
	case r.Method == http.MethodOptions:
	case r.Method != http.MethodPost:
		w.Header().Set("Allow", http.MethodPost)
		(&jsonCall{w: w}).writeError(status.Error(codes.Unimplemented, "Method Not Allowed"))
	default:
		method(w, r)
	}
}

// unaryJSONHandler returns the HTTP handler for a unary gRPC method.
func (n *server) unaryJSONHandler(service any, m grpc.MethodDesc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		c, end, err := newJSONCall(w, r)
		defer end()
		if err != nil {
			c.writeError(err)
			return
		}
		ctx, o := n.beginResponse(c.ctx)
		defer o.reservation.End()
		resp, err := m.Handler(service, ctx, c.receiveSingle, n.interceptUnary)
		if err != nil {
			c.writeError(err)
			return
		}
		o.remainder = resp.(proto.Message)
		c.writeResponse(o)
	}
}

// streamJSONHandler returns the HTTP handler for a streaming gRPC method.
func (n *server) streamJSONHandler(service any, handler grpc.StreamHandler, info *grpc.StreamServerInfo) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		// A stream outlives the HTTP server's read timeout, and its client sends more requests after the first response.
		control := http.NewResponseController(w)
		_ = control.SetReadDeadline(time.Time{}) // on a closed connection, a later read fails
		_ = control.EnableFullDuplex()           // fails for a WebSocket, which is already full duplex
		c, end, err := newJSONCall(w, r)
		defer end()
		c.isStream = true
		if err == nil {
			err = n.interceptStream(service, &jsonStream{c}, info, handler)
		}
		if err != nil {
			c.writeError(err)
		}
	}
}

// httpPaths returns the HTTP paths at which a method is served.
func (s grpcService) httpPaths(method string) (paths []string) {
	if s.pathPrefix != "" {
		return []string{s.pathPrefix + strings.ToLower(method)}
	}
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(s.desc.ServiceName))
	if err != nil {
		return nil
	}
	options := d.(protoreflect.ServiceDescriptor).Methods().ByName(protoreflect.Name(method)).Options()
	rule, _ := proto.GetExtension(options, annotations.E_Http).(*annotations.HttpRule)
	for _, r := range append([]*annotations.HttpRule{rule}, rule.GetAdditionalBindings()...) {
		if r.GetPost() != "" {
			paths = append(paths, r.GetPost())
		}
	}
	return paths
}
