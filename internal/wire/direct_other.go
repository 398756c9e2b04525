//go:build !unix

package wire

// canWriteDirectly reports whether the system has writes that do not block.
const canWriteDirectly = false

// tryWrite is never called, because no writer has a raw connection.
func (w *Sender) tryWrite([]byte) (int, error) { return 0, nil }
