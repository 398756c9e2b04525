package disk

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// TestDirectIOAndFallbackStoreSameBytes checks that a log is written with direct I/O if the file system supports it, and otherwise with a
// write and a sync. Both ways must store the same bytes.
func TestDirectIOAndFallbackStoreSameBytes(t *testing.T) {
	for name, break_ := range map[string]func(d *directWriter){
		"direct": func(*directWriter) {},
		// Direct I/O from an unaligned buffer fails on a disk, but works on an in-memory file system.
		"odd memory": func(d *directWriter) {
			d.buf = append(make([]byte, 1, 1+len(d.buf)), d.buf...)[1:]
		},
		"cannot be opened": func(d *directWriter) {
			_ = d.close()
			*d = directWriter{disabled: true}
		},
		"written by others": func(d *directWriter) { d.invalidate() },
		"renamed, then used": func(d *directWriter) {
			_ = d.close()
			*d = directWriter{}
		},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "log")
			file, err := OS{}.Create(path)
			must(t, err)
			defer file.Close()
			f := file.(*osFile)
			write(t, f, strings.Repeat("\x00", 3*BlockBytes), 0)
			must(t, f.Sync())
			first, second := strings.Repeat("a", BlockBytes-10), strings.Repeat("b", 100)
			must(t, WriteSync(f, []byte(first), 0))
			probe, err := os.OpenFile(path, os.O_WRONLY|syscall.O_DIRECT, 0)
			if err == nil {
				must(t, probe.Close())
			}
			if f.direct.disabled != (err != nil) {
				t.Errorf("direct.disabled = %t, want %t, because opening with O_DIRECT returned the error %v",
					f.direct.disabled, err != nil, err)
			}
			if name == "renamed, then used" {
				must(t, OS{}.Rename(path, path+"2"))
			}
			break_(&f.direct)
			must(t, WriteSync(f, []byte(second), int64(len(first))))
			off, want := f.direct.disabled, err != nil || strings.Contains("cannot be opened, renamed, then used", name)
			if off != want && name != "odd memory" {
				t.Errorf("after the second write, direct.disabled = %t, want %t", off, want)
			}
			expect(t, f, first+second+strings.Repeat("\x00", 3*BlockBytes-len(first)-len(second)))
		})
	}
}
