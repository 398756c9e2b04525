package physicalmemory

import (
	"os"
	"testing"
	"testing/fstest"
)

func TestBytesIsMemTotalOfMeminfo(t *testing.T) {
	for meminfo, want := range map[string]uint64{
		"MemTotal:         262144 kB\nMemFree:          100000 kB\n": 256 << 20,
		"MemFree: 1 kB\nMemTotal: 2 kB":                              2048,
		"MemTotal: many kB\n":                                        0,
		"MemTotal: 18014398509481985 kB\n":                           0,
		"MemTotal: 26":                                               0,
		"":                                                           0,
	} {
		if got := Bytes(fstest.MapFS{"proc/meminfo": {Data: []byte(meminfo)}}); got != want {
			t.Errorf("with the meminfo %q, Bytes returned %d, want %d", meminfo, got, want)
		}
	}
	if got := Bytes(os.DirFS("/")); got == 0 {
		t.Error("Bytes returned 0 for this machine, want its memory")
	}
}
