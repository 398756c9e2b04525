package config

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"unicode/utf16"
)

// DecodeText converts the contents of a text file to UTF-8 without a byte-order mark. It decodes UTF-16, which PowerShell
// writes, if the mark says so.
func DecodeText(b []byte) ([]byte, error) {
	var order binary.ByteOrder
	switch {
	case bytes.HasPrefix(b, []byte("\xef\xbb\xbf")):
		return b[3:], nil
	case bytes.HasPrefix(b, []byte("\xff\xfe")):
		order = binary.LittleEndian
	case bytes.HasPrefix(b, []byte("\xfe\xff")):
		order = binary.BigEndian
	case len(b) >= 2 && (b[0] == 0) != (b[1] == 0):
		return nil, errors.New("the text looks like UTF-16 without a byte-order mark: save it as UTF-8")
	default:
		return b, nil
	}
	if len(b)%2 != 0 {
		return nil, fmt.Errorf("invalid UTF-16 with an odd length of %d bytes: the text may be truncated; save it as UTF-8", len(b))
	}
	letters := make([]uint16, 0, len(b)/2)
	for rest := b[2:]; len(rest) > 0; rest = rest[2:] {
		letters = append(letters, order.Uint16(rest))
	}
	return []byte(string(utf16.Decode(letters))), nil
}

// ReadText reads a file, and decodes it with [DecodeText].
func ReadText(path string) ([]byte, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	text, err := DecodeText(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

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
	return lines[0], nil
}

// ReadSecretText is [ReadText] for a file with a password. If the file cannot be read, the error omits path, which may be the password
// itself: unlike a token or a key, a password has no recognizable form.
func ReadSecretText(path string) ([]byte, error) {
	text, err := ReadText(path)
	var failure *fs.PathError
	if errors.As(err, &failure) {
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
