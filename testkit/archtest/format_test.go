package archtest

import (
	"bytes"
	"go/format"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestAllFilesAreFormattedWithGofmt checks that gofmt would change no file of any module.
func TestAllFilesAreFormattedWithGofmt(t *testing.T) {
	for _, file := range goFiles(t, ".") {
		if strings.HasSuffix(file, ".pb.go") {
			continue
		}
		source, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		formatted, err := format.Source(source)
		if err != nil {
			t.Errorf("gofmt cannot parse %s: %v", file, err)
		} else if !bytes.Equal(source, formatted) {
			t.Errorf("%s is not formatted: run gofmt -w %[1]s", file)
		}
	}
}
