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
		t.Fatalf("WriteAt wrote %d bytes with the error %v, want %d bytes and no error", n, err, len(s))
	}
}

func expect(t testing.TB, f File, want string) {
	t.Helper()
	size, err := f.Size()
	must(t, err)
	got := make([]byte, size)
	n, err := f.ReadAt(got, 0)
	if err != nil && err != io.EOF {
		t.Fatalf("ReadAt failed after %d of %d bytes: %v", n, size, err)
	}
	if n != len(got) {
		t.Fatalf("ReadAt read %d bytes, want %d", n, size)
	}
	if !bytes.Equal(got, []byte(want)) {
		t.Fatalf("the file contains %q, want %q", got, want)
	}
}
