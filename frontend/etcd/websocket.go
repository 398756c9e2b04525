package etcd

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strings"
	"sync"

	"github.com/coder/websocket"

	"github.com/conch-lock/conch/frontend"
)

// webSocketServer serves gateway calls over WebSockets. It registers each connection with the lifecycle, because the HTTP
// server's shutdown does not wait for upgraded connections.
type webSocketServer struct{ lifecycle *frontend.Lifecycle }

// isWebSocketUpgrade reports whether a request opens a WebSocket.
func isWebSocketUpgrade(r *http.Request) bool {
	return strings.EqualFold(r.Header.Get("Upgrade"), "websocket")
}

// serve serves one call over a WebSocket, as etcd does for browsers, which have no other way to stream requests. Each WebSocket
// message from the client is one request, and each line of the response is sent as one message.
func (s *webSocketServer) serve(w http.ResponseWriter, r *http.Request, method http.HandlerFunc) {
	s.lifecycle.Enter()
	defer s.lifecycle.Leave()
	if s.lifecycle.Stopping().Err() != nil {
		http.Error(w, "the node is shutting down", http.StatusServiceUnavailable)
		return
	}
	// The client listener has already checked the Origin header.
	conn, err := websocket.Accept(w, r, &websocket.AcceptOptions{Subprotocols: []string{"Bearer"}, InsecureSkipVerify: true})
	if err != nil {
		return // Accept has sent the error response
	}
	conn.SetReadLimit(maxJSONBytes)
	ctx, end := context.WithCancel(context.WithoutCancel(r.Context())) // the request's context ends with the upgrade
	defer end()
	defer context.AfterFunc(s.lifecycle.Aborted(), end)()
	body, messages := io.Pipe()
	var reading sync.WaitGroup
	reading.Go(func() {
		defer end() // cancel the call when the client disconnects
		for {
			_, message, err := conn.Read(ctx)
			if err == nil {
				_, err = messages.Write(append(message, '\n'))
			}
			if err != nil {
				_ = messages.Close()
				return
			}
		}
	})
	defer reading.Wait()
	defer func() { _ = conn.CloseNow() }() // also after a panic
	defer func() { _ = body.Close() }()
	q := r.WithContext(ctx)
	q.Method, q.Body = http.MethodPost, body
	resp := &webSocketWriter{ctx: ctx, conn: conn, header: http.Header{}}
	method(resp, q)
	if resp.finishMessage() == nil {
		_ = conn.Close(websocket.StatusNormalClosure, "") // the client may be gone
	}
}

// webSocketWriter is an [http.ResponseWriter] that sends each line as a WebSocket message. It drops the HTTP status, because an
// error message contains its own code.
type webSocketWriter struct {
	ctx     context.Context
	conn    *websocket.Conn
	header  http.Header
	message io.WriteCloser // the message being written, or nil between messages
}

// Header implements http.ResponseWriter.
func (w *webSocketWriter) Header() http.Header { return w.header }

// WriteHeader implements http.ResponseWriter.
func (w *webSocketWriter) WriteHeader(int) {}

// Flush implements [http.Flusher]. It does nothing, because each line is sent as soon as it ends.
func (w *webSocketWriter) Flush() {}

// Write implements http.ResponseWriter.
func (w *webSocketWriter) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		line, _, ends := bytes.Cut(p[n:], []byte("\n"))
		if w.message == nil && len(line) > 0 {
			w.message, err = w.conn.Writer(w.ctx, websocket.MessageText)
			if err != nil {
				w.message = nil
				return n, err
			}
		}
		if len(line) > 0 {
			_, err = w.message.Write(line)
			n += len(line)
		}
		if ends && err == nil {
			err = w.finishMessage()
			n++
		}
	}
	return n, err
}

// finishMessage sends the WebSocket message that is being written, if there is one.
func (w *webSocketWriter) finishMessage() error {
	if w.message == nil {
		return nil
	}
	line := w.message
	w.message = nil
	return line.Close()
}
