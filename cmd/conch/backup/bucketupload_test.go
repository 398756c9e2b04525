package backup

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// fakeS3 is a bucket with Object Lock, which rejects a part without a correct checksum. It supports one upload at a time.
type fakeS3 struct {
	// deny reports whether to reject a request with AccessDenied. It is called before the request takes effect.
	deny func(r *http.Request) bool

	mu        sync.Mutex
	objects   map[string][]byte
	uploading bool
	parts     []byte
}

func (s *fakeS3) openBucket(ctx context.Context, t *testing.T, name string) *Bucket {
	s.objects = map[string][]byte{}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	b := openTestBucket(t, map[string]string{"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b", "AWS_ENDPOINT_URL": server.URL}, name)
	b.ctx = ctx
	return b
}

func (s *fakeS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	reject := func(status int, code string) {
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%[1]s</Message></Error>", code)
	}
	if s.deny(r) {
		reject(http.StatusForbidden, "AccessDenied")
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	key, query := strings.TrimPrefix(r.URL.Path, "/backups/"), r.URL.Query()
	w.Header().Set("Last-Modified", noon.Format(http.TimeFormat))
	switch {
	case query.Has("uploads"):
		s.uploading, s.parts = true, nil
		fmt.Fprint(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
	case r.Method == http.MethodPut:
		part := decodeSignedChunks(body)
		if sum := md5.Sum(part); r.Header.Get("Content-MD5") != base64.StdEncoding.EncodeToString(sum[:]) {
			reject(http.StatusBadRequest, "InvalidRequest")
			return
		}
		s.parts = append(s.parts, part...)
	case r.Method == http.MethodPost:
		s.objects[key], s.uploading = s.parts, false
		fmt.Fprint(w, "<CompleteMultipartUploadResult><Bucket>backups</Bucket></CompleteMultipartUploadResult>")
	case r.Method == http.MethodDelete:
		if query.Has("uploadId") {
			s.uploading = false
		} else {
			delete(s.objects, key)
		}
		w.WriteHeader(http.StatusNoContent)
	case query.Has("list-type"):
		fmt.Fprint(w, "<ListBucketResult>")
		for key := range s.objects {
			fmt.Fprintf(w, "<Contents><Key>%s</Key></Contents>", key)
		}
		fmt.Fprint(w, "</ListBucketResult>")
	case s.objects[key] == nil:
		reject(http.StatusNotFound, "NoSuchKey")
	default:
		_, _ = w.Write(s.objects[key])
	}
}

// decodeSignedChunks returns the data of a request body in the aws-chunked encoding.
func decodeSignedChunks(body []byte) (data []byte) {
	for {
		header, rest, _ := bytes.Cut(body, []byte("\r\n"))
		hexSize, _, _ := bytes.Cut(header, []byte(";"))
		size, _ := strconv.ParseInt(string(hexSize), 16, 32)
		if size == 0 || int(size)+2 > len(rest) {
			return data
		}
		data, body = append(data, rest[:size]...), rest[size+2:]
	}
}

// TestInterruptedUploadIsAborted checks that no incomplete upload remains, whichever request is interrupted.
func TestInterruptedUploadIsAborted(t *testing.T) {
	for _, interruptAt := range []int{1, 2, 3} { // the requests that start the upload, send its part and complete it
		ctx, interrupt := context.WithCancel(t.Context())
		var requests atomic.Int32
		s := &fakeS3{deny: func(r *http.Request) bool {
			if int(requests.Add(1)) != interruptAt {
				return false
			}
			interrupt()
			return interruptAt > 1
		}}
		_, err := s.openBucket(ctx, t, "s3://backups/one").Save((&fakeCluster{at: noon}).cellGetter("default"))
		s.mu.Lock()
		if !errors.Is(err, context.Canceled) {
			t.Errorf("interrupt at request %d: Save returned %v, want context.Canceled", interruptAt, err)
		}
		if s.uploading {
			t.Errorf("interrupt at request %d: an incomplete upload remains, want it aborted", interruptAt)
		}
		if len(s.objects) > 0 {
			t.Errorf("interrupt at request %d: the bucket has %d objects, want none", interruptAt, len(s.objects))
		}
		s.mu.Unlock()
		interrupt()
	}
}

func TestFailureToAbortUploadIsReported(t *testing.T) {
	s := &fakeS3{deny: func(r *http.Request) bool { return r.Method != http.MethodPost }}
	_, err := s.openBucket(t.Context(), t, "s3://backups/one").Save((&fakeCluster{at: noon}).cellGetter("default"))
	for _, want := range []string{"cannot write s3://backups/one", "cannot abort"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Save returned %v, want %q in the error", err, want)
		}
	}
}

// TestPruneReportsAccessDeniedErrors checks that Prune either leaves the number of backups to keep, or says why it cannot.
func TestPruneReportsAccessDeniedErrors(t *testing.T) {
	for want, deny := range map[string]func(*http.Request) bool{
		"":                          func(*http.Request) bool { return false },
		"cannot read an old backup": func(r *http.Request) bool { return r.Method == http.MethodGet && r.URL.RawQuery == "" },
		"list s3://backups/":        func(r *http.Request) bool { return r.URL.Query().Has("list-type") },
		"delete s3://":              func(r *http.Request) bool { return r.Method == http.MethodDelete },
	} {
		s := &fakeS3{deny: deny}
		series := s.openBucket(t.Context(), t, "s3://backups/").OpenSeries(2)
		var pruneErr error
		for i := range 4 {
			b, err := series.Add((&fakeCluster{at: noon.Add(time.Duration(i) * time.Hour)}).cellGetter("default"))
			if err != nil {
				t.Fatal(err)
			}
			pruneErr = series.Prune(b)
		}
		pruned := pruneErr == nil && len(s.objects) == 2
		reported := pruneErr != nil && len(s.objects) == 4 && strings.Contains(pruneErr.Error(), want) &&
			strings.Contains(pruneErr.Error(), "AccessDenied")
		if want == "" && !pruned {
			t.Errorf("Prune left %d backups and returned %v, want 2 and no error", len(s.objects), pruneErr)
		}
		if want != "" && !reported {
			t.Errorf("Prune left %d backups and returned %v, want 4 and an error with %q and AccessDenied", len(s.objects), pruneErr, want)
		}
	}
}
