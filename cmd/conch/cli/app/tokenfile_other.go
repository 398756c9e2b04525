//go:build !linux

package app

import (
	"errors"
	"io"
	"os"
)

// temporaryFile is the path of a file that Close removes.
type temporaryFile string

// Close implements io.Closer.
func (f temporaryFile) Close() error { return os.Remove(string(f)) }

// createTokenFile writes a token to a temporary file with mode 0600.
func createTokenFile(token string) (path string, remove io.Closer, err error) {
	file, err := os.CreateTemp("", "conch-token-")
	if err != nil {
		return "", nil, err
	}
	_, err = file.WriteString(token)
	if err := errors.Join(err, file.Close()); err != nil {
		_ = os.Remove(file.Name())
		return "", nil, err
	}
	return file.Name(), temporaryFile(file.Name()), nil
}
