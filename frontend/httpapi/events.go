package httpapi

import (
	"fmt"
	"net/http"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
)

// eventStream writes server-sent events. The HTTP status is sent with the first event, so an earlier error can still set it.
type eventStream struct {
	w                 http.ResponseWriter
	heartbeatInterval time.Duration // see server.heartbeatInterval
	started           bool          // the response headers have been sent
	hasFailed         bool          // a write has failed, so the client has disconnected
	lastWriteAt       time.Time
}

func (f *server) newEventStream(w http.ResponseWriter) *eventStream {
	return &eventStream{w: w, heartbeatInterval: f.heartbeatInterval}
}

// nextHeartbeatAt returns when an idle stream must send its next comment, or the zero time if the stream has not started.
func (s *eventStream) nextHeartbeatAt() time.Time {
	if !s.started {
		return time.Time{}
	}
	return s.lastWriteAt.Add(s.heartbeatInterval)
}

// sendEvent writes a named event whose data is m as JSON.
func (s *eventStream) sendEvent(name string, m proto.Message) *api.Error {
	s.start()
	_, err := fmt.Fprintf(s.w, "event: %s\ndata: ", name)
	if err == nil {
		err = coordinator.WithText.Write(s.w, m)
	}
	if err != nil {
		s.hasFailed = true
		return clientGoneError(err)
	}
	return s.write("\n\n")
}

// sendComment writes a comment line, which clients do not treat as an event.
func (s *eventStream) sendComment(text string) *api.Error { return s.write(": " + text + "\n\n") }

// start sets the response headers for server-sent events, once.
func (s *eventStream) start() {
	if !s.started {
		s.started = true
		s.w.Header().Set("Content-Type", "text/event-stream")
		s.w.Header().Set("Cache-Control", "no-store")
		s.w.Header().Set("X-Accel-Buffering", "no") // disables buffering in proxies such as nginx
	}
}

func (s *eventStream) write(text string) *api.Error {
	s.start()
	s.lastWriteAt = time.Now()
	_, err := s.w.Write([]byte(text))
	if err == nil {
		err = http.NewResponseController(s.w).Flush()
	}
	if err != nil {
		s.hasFailed = true
		return clientGoneError(err)
	}
	return nil
}

// endStream ends a stream to an EventSource with an error. A browser reconnects after a stream ends, but gives up permanently
// after an error status, so a temporary error is always sent as an event.
func (s *eventStream) endStream(e *api.Error) {
	if isTemporary(e) {
		s.start()
	}
	s.writeError("over", e)
}

// longPollWriter writes a long-poll response, which may start with spaces as heartbeats. After the first space the status is
// 200, even for an error.
type longPollWriter struct {
	http.ResponseWriter
	started bool
}

// sendHeartbeat writes a space, which keeps the connection alive and is valid before a JSON body.
func (l *longPollWriter) sendHeartbeat() *api.Error {
	if !l.started {
		l.started = true
		h := l.Header()
		h.Set("Content-Type", "application/json")
		h.Set("Cache-Control", "no-store")
		h.Set("X-Accel-Buffering", "no") // disables buffering in proxies such as nginx
	}
	_, err := l.Write([]byte(" "))
	if err == nil {
		err = http.NewResponseController(l.ResponseWriter).Flush()
	}
	if err != nil {
		return clientGoneError(err)
	}
	return nil
}

// WriteHeader implements http.ResponseWriter.
func (l *longPollWriter) WriteHeader(status int) {
	if !l.started {
		l.ResponseWriter.WriteHeader(status)
	}
}

// Unwrap lets http.ResponseController reach the underlying writer.
func (l *longPollWriter) Unwrap() http.ResponseWriter { return l.ResponseWriter }

// clientGoneError returns the error for a failed write to the client.
func clientGoneError(err error) *api.Error {
	return &api.Error{Code: api.Code_CLAIM_CANCELLED, Message: "cannot write to the client: " + err.Error(), Definite: true}
}

// writeError sends an error as the HTTP response or, if the stream has started, as a final event with the given name.
func (s *eventStream) writeError(name string, e *api.Error) {
	if !s.started {
		coordinator.WriteHTTPError(s.w, e)
		return
	}
	_ = s.write(fmt.Sprintf("event: %s\ndata: %s\n\n", name, coordinator.ErrorJSON(e))) // a write only fails if the client has disconnected
}
