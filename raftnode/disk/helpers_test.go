package disk

import (
	"bytes"
	"io"
	"testing"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t testing.TB, f File, s string, off int64) {
	t.Helper()
	n, err := f.WriteAt([]byte(s), off)
	if err != nil || n != len(s) {
		t.Fatalf("write: %d, %v", n, err)
	}
}

func expect(t testing.TB, f File, want string) {
	t.Helper()
	size, err := f.Size()
	must(t, err)
	got := make([]byte, size)
	if n, err := f.ReadAt(got, 0); n != len(got) || (err != nil && err != io.EOF) {
		t.Fatalf("read: %d of %d, %v", n, size, err)
	}
	if !bytes.Equal(got, []byte(want)) {
		t.Fatalf("content %q, want %q", got, want)
	}
}
