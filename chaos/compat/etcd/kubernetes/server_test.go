package kubernetes

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"sync"
	"testing"
	"time"
)

// apiServer is a Kubernetes API server, which the tests call without a client library.
type apiServer struct {
	address  string
	certFile string // The file with the server's certificate.
	token    string
	process  *process

	once   sync.Once
	client *http.Client
}

// object has the fields of a Kubernetes object that the tests use.
type object struct {
	APIVersion string            `json:"apiVersion,omitempty"`
	Kind       string            `json:"kind,omitempty"`
	Metadata   metadata          `json:"metadata"`
	Spec       map[string]any    `json:"spec,omitempty"`
	Data       map[string]string `json:"data,omitempty"`
	Status     any               `json:"status,omitempty"`

	Reason  string `json:"reason,omitempty"`  // Set for an Event or a Status.
	Message string `json:"message,omitempty"` // Set for an Event or a Status.
	Code    int    `json:"code,omitempty"`    // Set for a Status.

	InvolvedObject map[string]string `json:"involvedObject,omitempty"` // Set for an Event.
}

type metadata struct {
	Name            string            `json:"name,omitempty"`
	Namespace       string            `json:"namespace,omitempty"`
	ResourceVersion string            `json:"resourceVersion,omitempty"`
	Labels          map[string]string `json:"labels,omitempty"`
	Annotations     map[string]string `json:"annotations,omitempty"`
}

// objectList is one page of a list response.
type objectList struct {
	Metadata struct {
		ResourceVersion string `json:"resourceVersion"`
		Continue        string `json:"continue"`
	} `json:"metadata"`
	Items []object `json:"items"`
}

// statusError is a response with an unsuccessful HTTP status.
type statusError struct {
	code int
	text string
}

func (e *statusError) Error() string { return fmt.Sprintf("status %d: %s", e.code, e.text) }

// statusCode returns the HTTP status of a statusError, or 0 for any other error.
func statusCode(err error) int {
	if r, ok := errors.AsType[*statusError](err); ok {
		return r.code
	}
	return 0
}

// sendRequest sends a request. The caller must close the response body.
func (s *apiServer) sendRequest(ctx context.Context, method, path string, query url.Values, body any) (io.ReadCloser, error) {
	text, err := json.Marshal(body)
	if err != nil {
		return nil, err
	}
	u := url.URL{Scheme: "https", Host: s.address, Path: path, RawQuery: query.Encode()}
	q, err := http.NewRequestWithContext(ctx, method, u.String(), bytes.NewReader(text))
	if err != nil {
		return nil, err
	}
	q.Header.Set("Authorization", "Bearer "+s.token)
	q.Header.Set("Content-Type", "application/json")
	a, err := s.httpClient().Do(q)
	if err != nil {
		return nil, err
	}
	if a.StatusCode >= 300 {
		defer a.Body.Close()
		said, _ := io.ReadAll(io.LimitReader(a.Body, 4<<10))
		return nil, &statusError{a.StatusCode, string(said)}
	}
	return a.Body, nil
}

// httpClient returns a client that trusts only the server's certificate. The server must be running.
func (s *apiServer) httpClient() *http.Client {
	s.once.Do(func() {
		pool := x509.NewCertPool()
		if text, err := os.ReadFile(s.certFile); err == nil {
			pool.AppendCertsFromPEM(text)
		}
		s.client = &http.Client{Transport: &http.Transport{
			TLSClientConfig: &tls.Config{RootCAs: pool}, ForceAttemptHTTP2: true, MaxIdleConnsPerHost: 64,
		}}
	})
	return s.client
}

// callJSON sends a request, and decodes the response into answer unless answer is nil.
func (s *apiServer) callJSON(ctx context.Context, method, path string, query url.Values, body, answer any) error {
	a, err := s.sendRequest(ctx, method, path, query, body)
	if err != nil {
		return err
	}
	defer a.Close()
	if answer == nil {
		_, err = io.Copy(io.Discard, a)
		return err
	}
	return json.NewDecoder(a).Decode(answer)
}

// awaitReady waits until the server passes its readiness check.
func (s *apiServer) awaitReady(ctx context.Context) error {
	for {
		var err error
		_, err = os.Stat(s.certFile)
		if err == nil {
			err = s.callJSON(ctx, http.MethodGet, "/readyz", nil, nil, nil)
		}
		if err == nil {
			return nil
		}
		select {
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("the API server is not ready: %w; it said:\n%s", err, s.process.logTail())
		}
	}
}

func timeoutContext(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	t.Cleanup(cancel)
	return ctx
}

// mustCall is like callJSON, but fails the test on an error.
func (s *apiServer) mustCall(t *testing.T, method, path string, query url.Values, body, answer any) {
	t.Helper()
	if err := s.callJSON(timeoutContext(t), method, path, query, body, answer); err != nil {
		t.Fatalf("%s %s: %v", method, path, err)
	}
}

// event is one event of a watch.
type event struct {
	Type   string `json:"type"`
	Object object `json:"object"`
}

// startWatch watches a collection. The returned channel is closed when the watch ends.
func (s *apiServer) startWatch(t *testing.T, path string, query url.Values) <-chan event {
	t.Helper()
	query.Set("watch", "true")
	body, err := s.sendRequest(t.Context(), http.MethodGet, path, query, nil)
	if err != nil {
		t.Fatalf("watch %s: %v", path, err)
	}
	events := make(chan event)
	go func() { // The goroutine ends with the test.
		defer close(events)
		defer body.Close()
		for lines := json.NewDecoder(body); ; {
			var e event
			if lines.Decode(&e) != nil {
				return
			}
			select {
			case events <- e:
			case <-t.Context().Done():
				return
			}
		}
	}()
	return events
}

// nextEvent returns the next event of a watch. The result ok is false if the watch has ended.
func nextEvent(t *testing.T, events <-chan event) (e event, ok bool) {
	t.Helper()
	select {
	case e, ok = <-events:
		return e, ok
	case <-time.After(waitTimeout):
		t.Fatalf("the watch delivered no event within %v", waitTimeout)
	}
	return e, false
}
