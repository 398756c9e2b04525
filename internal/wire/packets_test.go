package wire

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"storj.io/drpc/drpcerr"
	"storj.io/drpc/drpcmigrate"
	"storj.io/drpc/drpcwire"
)

// written is what a client writes with f.
func written(f func(w *Writer)) []byte {
	var b bytes.Buffer
	w := NewWriter(&b)
	f(w)
	_ = w.Flush()
	return b.Bytes()
}

// TestReaderReadsNextCallAfterClientAbandonsOne checks that a server reads calls one after another, even when the client abandons a call.
func TestReaderReadsNextCallAfterClientAbandonsOne(t *testing.T) {
	large := strings.Repeat("x", 300_000)
	r := NewReader(bytes.NewReader(written(func(w *Writer) {
		w.OpenFirstCall("first")
		w.Add(drpcwire.KindMessage, []byte(large))
		w.Add(drpcwire.KindMessage, nil)
		w.Add(drpcwire.KindCloseSend, nil)
		w.SetCall(2)
		w.Add(drpcwire.KindInvoke, []byte("second"))
		w.Add(drpcwire.KindMessage, []byte("unread"))
		w.SetCall(5)
		w.Add(drpcwire.KindInvoke, []byte("third"))
		w.Add(drpcwire.KindError, drpcwire.MarshalError(drpcerr.WithCode(errors.New("no more"), 7)))
	})), 1<<20)
	call := func(number uint64, method string) {
		t.Helper()
		c, err := r.NextCall()
		if err != nil {
			t.Fatalf("reading call %d: %v", number, err)
		}
		if c.Number != number || c.Method != method {
			t.Fatalf("the next call has number %d and method %q, want %d and %q", c.Number, c.Method, number, method)
		}
	}
	message := func(text string, want error) {
		t.Helper()
		if b, err := r.NextMessage(); string(b) != text || !errors.Is(err, want) {
			t.Fatalf("NextMessage returned %.20q (%d bytes), error %v, want %.20q (%d bytes), error %v",
				b, len(b), err, text, len(text), want)
		}
	}
	call(1, "first")
	message(large, nil)
	message("", nil)
	message("", io.EOF)
	r.AwaitCancel() // the client cancels by starting the next call
	call(2, "second")
	message("unread", nil)
	message("", context.Canceled)
	message("", context.Canceled)
	call(5, "third")
	if _, err := r.NextMessage(); drpcerr.Code(err) != 7 {
		t.Fatalf("NextMessage returned %v, want the client's error with code 7", err)
	}
	if _, err := r.NextCall(); !errors.Is(err, io.EOF) {
		t.Fatalf("NextCall at the end of the input returned %v, want EOF", err)
	}
	r.Drain()
}

// TestLargeMessageIsWrittenInChunks checks that a message for a slow reader is not copied as a whole.
func TestLargeMessageIsWrittenInChunks(t *testing.T) {
	var writes sizes
	w := NewWriter(&writes)
	w.OpenFirstCall("m")
	w.Add(drpcwire.KindMessage, make([]byte, 3<<20))
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	if writes.sum < 3<<20 {
		t.Errorf("%d bytes were written, want at least 3 MiB", writes.sum)
	}
	if writes.largest > 2*flushThresholdBytes {
		t.Errorf("the largest write has %d bytes, want at most %d", writes.largest, 2*flushThresholdBytes)
	}
	if cap(w.buf) > 3*flushThresholdBytes {
		t.Errorf("the buffer has a capacity of %d bytes, want at most %d", cap(w.buf), 3*flushThresholdBytes)
	}
}

// sizes is the size of what is written.
type sizes struct{ sum, largest int }

func (s *sizes) Write(p []byte) (int, error) {
	s.sum, s.largest = s.sum+len(p), max(s.largest, len(p))
	return len(p), nil
}

// FuzzReader checks that any input from the peer is either read completely or rejected, with limited memory and in the
// order of the calls.
func FuzzReader(f *testing.F) {
	valid := written(func(w *Writer) {
		w.OpenFirstCall("m")
		w.Add(drpcwire.KindInvokeMetadata, []byte("meta"))
		w.Add(drpcwire.KindMessage, []byte("message"))
		w.Add(drpcwire.KindCancel, nil)
		w.SetCall(2)
		w.Add(drpcwire.KindInvoke, []byte("n"))
	})
	r := NewReader(bytes.NewReader(valid), 1<<10)
	if _, err := r.NextCall(); err != nil {
		f.Fatalf("reading the first call of the valid seed: %v", err)
	}
	if m, err := r.NextMessage(); err != nil || string(m) != "message" {
		f.Fatalf(`the first message of the valid seed is %q, error %v, want "message" and no error`, m, err)
	}
	f.Add(valid)
	f.Add([]byte(drpcmigrate.DRPCHeader))
	f.Fuzz(func(t *testing.T, b []byte) {
		const most = 1 << 10
		r := NewReader(bytes.NewReader(b), most)
		for last := uint64(0); ; {
			call, err := r.NextCall()
			if err != nil {
				break
			}
			if call.Number <= last {
				t.Fatalf("call %d follows call %d, want increasing numbers", call.Number, last)
			}
			last = call.Number
			for err == nil {
				var m []byte
				m, err = r.NextMessage()
				if len(m) > most {
					t.Fatalf("NextMessage returned %d bytes, want at most %d", len(m), most)
				}
			}
			r.AwaitCancel()
		}
		r.Drain()
	})
}
