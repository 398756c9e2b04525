//go:build !unix

package atomicfile

import (
	"io/fs"
	"os"
)

// copyOwner does nothing on this system, where a new file inherits its permissions from the directory.
func copyOwner(*os.File, fs.FileInfo) error { return nil }
