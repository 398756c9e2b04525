package config

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/conch-lock/conch/internal/textfile"
)

// ParseSecret returns the only line of a text that holds a password. Blank lines around it are ignored. Spaces on the line itself
// belong to the password. The error never contains the text.
func ParseSecret(text []byte) (string, error) {
	lines := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\r' || r == '\n' })
	if len(lines) > 1 {
		lines = slices.DeleteFunc(lines, func(line string) bool { return strings.TrimSpace(line) == "" })
	}
	if len(lines) != 1 {
		return "", errors.New("the password must be a single non-empty line")
	}
	if strings.ContainsRune(lines[0], 0) {
		return "", errors.New("the password must not contain a NUL character: save it as UTF-8")
	}
	return lines[0], nil
}

// ReadSecretText is [textfile.Read] for a file with a password. If the file cannot be read, the error omits path, which may be the password
// itself: unlike a token or a key, a password has no recognizable form.
func ReadSecretText(path string) ([]byte, error) {
	text, err := textfile.Read(path)
	if failure, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, fmt.Errorf("cannot read the file with the secret: %w: give the name of a readable file, not the secret itself", failure.Err)
	}
	return text, err
}

// ReadSecret reads a password file with [ReadSecretText] and [ParseSecret].
func ReadSecret(path string) (string, error) {
	text, err := ReadSecretText(path)
	if err != nil {
		return "", err
	}
	secret, err := ParseSecret(text)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return secret, nil
}
