//go:build !unix

package released

import "os"

// lockExclusive does nothing on this system. Concurrent tests may then repeat a build, which is only slower.
func lockExclusive(*os.File) error { return nil }
