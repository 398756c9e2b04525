package rest

import (
	"fmt"
	"net/http"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
)

// events writes server-sent events. The status of the answer is decided by the first one.
type events struct {
	w     http.ResponseWriter
	beat  time.Duration // as in front
	begun bool          // the client has an answer
	last  time.Time     // when something was written
}

func (f *front) events(w http.ResponseWriter) *events { return &events{w: w, beat: f.beat} }

// quietUntil is when the stream has been silent for so long that a comment is due; zero: it has not begun.
func (s *events) quietUntil() time.Time {
	if !s.begun {
		return time.Time{}
	}
	return s.last.Add(s.beat)
}

// tell writes an event with a message.
func (s *events) tell(name string, m proto.Message) *api.Error {
	s.begin()
	_, err := fmt.Fprintf(s.w, "event: %s\ndata: ", name)
	if err == nil {
		err = coordinator.WithText.Write(s.w, m)
	}
	if err != nil {
		return gone(err)
	}
	return s.write("\n\n")
}

// comment writes a line that is no event.
func (s *events) comment(text string) *api.Error { return s.write(": " + text + "\n\n") }

// begin makes the answer a stream of events.
func (s *events) begin() {
	if !s.begun {
		s.begun = true
		s.w.Header().Set("Content-Type", "text/event-stream")
		s.w.Header().Set("Cache-Control", "no-store")
		s.w.Header().Set("X-Accel-Buffering", "no") // of proxies
	}
}

func (s *events) write(text string) *api.Error {
	s.begin()
	s.last = time.Now()
	_, err := s.w.Write([]byte(text))
	if err == nil {
		err = http.NewResponseController(s.w).Flush()
	}
	if err != nil {
		return gone(err)
	}
	return nil
}

// over ends a stream that an EventSource reads, if with an error. A browser connects again after a stream, and gives up for
// good after any other status, so an error that passes is always an event.
func (s *events) over(e *api.Error) {
	if passing(e) {
		s.begin()
	}
	s.refuse("over", e)
}

// late is an answer that may have begun with spaces. Its status is 200 then, also for an error.
type late struct {
	http.ResponseWriter
	begun bool
}

// space shows that the answer is still to come.
func (l *late) space() *api.Error {
	if !l.begun {
		l.begun = true
		h := l.Header()
		h.Set("Content-Type", "application/json")
		h.Set("Cache-Control", "no-store")
		h.Set("X-Accel-Buffering", "no") // of proxies
	}
	_, err := l.Write([]byte(" "))
	if err == nil {
		err = http.NewResponseController(l.ResponseWriter).Flush()
	}
	if err != nil {
		return gone(err)
	}
	return nil
}

// WriteHeader implements http.ResponseWriter.
func (l *late) WriteHeader(status int) {
	if !l.begun {
		l.ResponseWriter.WriteHeader(status)
	}
}

// Unwrap is for http.ResponseController.
func (l *late) Unwrap() http.ResponseWriter { return l.ResponseWriter }

// gone is the error for a client that cannot be written to.
func gone(err error) *api.Error {
	return &api.Error{Code: api.Code_CLAIM_CANCELLED, Message: "cannot write to the client: " + err.Error(), Definite: true}
}

// refuse writes an error: as the answer, or as the last event.
func (s *events) refuse(name string, e *api.Error) {
	if !s.begun {
		coordinator.RefuseHTTP(s.w, e)
		return
	}
	_ = s.write(fmt.Sprintf("event: %s\ndata: %s\n\n", name, coordinator.ErrorJSON(e))) // the client is gone
}
