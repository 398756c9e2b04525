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

// server is an API server, asked over plain HTTP.
type server struct {
	address   string
	authority string // the file of its certificate
	token     string
	process   *process

	once   sync.Once
	client *http.Client
}

// object is what the tests look at in an object.
type object struct {
	APIVersion string            `json:"apiVersion,omitempty"`
	Kind       string            `json:"kind,omitempty"`
	Metadata   metadata          `json:"metadata"`
	Spec       map[string]any    `json:"spec,omitempty"`
	Data       map[string]string `json:"data,omitempty"`
	Status     any               `json:"status,omitempty"`

	Reason  string `json:"reason,omitempty"`  // of an event, and of a status
	Message string `json:"message,omitempty"` // also
	Code    int    `json:"code,omitempty"`    // of a status

	InvolvedObject map[string]string `json:"involvedObject,omitempty"` // of an event
}

type metadata struct {
	Name            string            `json:"name,omitempty"`
	Namespace       string            `json:"namespace,omitempty"`
	ResourceVersion string            `json:"resourceVersion,omitempty"`
	Labels          map[string]string `json:"labels,omitempty"`
	Annotations     map[string]string `json:"annotations,omitempty"`
}

// list is a page of a list.
type list struct {
	Metadata struct {
		ResourceVersion string `json:"resourceVersion"`
		Continue        string `json:"continue"`
	} `json:"metadata"`
	Items []object `json:"items"`
}

// refused is an answer that is no success.
type refused struct {
	code int
	text string
}

func (e *refused) Error() string { return fmt.Sprintf("status %d: %s", e.code, e.text) }

// code is the status of a refusal; 0: it was none.
func code(err error) int {
	var r *refused
	if errors.As(err, &r) {
		return r.code
	}
	return 0
}

// send sends a request. The caller closes the body of the answer.
func (s *server) send(ctx context.Context, method, path string, query url.Values, body any) (io.ReadCloser, error) {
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
	a, err := s.http().Do(q)
	if err != nil {
		return nil, err
	}
	if a.StatusCode >= 300 {
		defer a.Body.Close()
		said, _ := io.ReadAll(io.LimitReader(a.Body, 4<<10))
		return nil, &refused{a.StatusCode, string(said)}
	}
	return a.Body, nil
}

// http returns the client, which trusts the certificate of the server alone. It has to run.
func (s *server) http() *http.Client {
	s.once.Do(func() {
		pool := x509.NewCertPool()
		if text, err := os.ReadFile(s.authority); err == nil {
			pool.AppendCertsFromPEM(text)
		}
		s.client = &http.Client{Transport: &http.Transport{
			TLSClientConfig: &tls.Config{RootCAs: pool}, ForceAttemptHTTP2: true, MaxIdleConnsPerHost: 64,
		}}
	})
	return s.client
}

// call sends a request and decodes the answer, unless answer is nil.
func (s *server) call(ctx context.Context, method, path string, query url.Values, body, answer any) error {
	a, err := s.send(ctx, method, path, query, body)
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

// ready waits until the server has begun everything.
func (s *server) ready(ctx context.Context) error {
	for {
		var err error
		if _, err = os.Stat(s.authority); err == nil {
			err = s.call(ctx, http.MethodGet, "/readyz", nil, nil, nil)
		}
		if err == nil {
			return nil
		}
		select {
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("the API server is not ready: %w; it said:\n%s", err, s.process.tail())
		}
	}
}

func within(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

// do is call for requests that have to succeed.
func (s *server) do(t *testing.T, method, path string, query url.Values, body, answer any) {
	t.Helper()
	if err := s.call(within(t), method, path, query, body, answer); err != nil {
		t.Fatalf("%s %s: %v", method, path, err)
	}
}

// event is a line of a watch.
type event struct {
	Type   string `json:"type"`
	Object object `json:"object"`
}

// watch reads the events of a list's path. They end with the watch.
func (s *server) watch(t *testing.T, path string, query url.Values) <-chan event {
	t.Helper()
	query.Set("watch", "true")
	body, err := s.send(t.Context(), http.MethodGet, path, query, nil)
	if err != nil {
		t.Fatalf("watch %s: %v", path, err)
	}
	events := make(chan event)
	go func() { // ends with the test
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

// next returns the next event of a watch; ok is false when it has ended.
func next(t *testing.T, events <-chan event) (e event, ok bool) {
	t.Helper()
	select {
	case e, ok = <-events:
		return e, ok
	case <-time.After(patience):
		t.Fatal("the watch tells nothing")
	}
	return e, false
}
