// Package textfile turns the files that users write, such as configuration files, crontabs, tokens and certificates, into text.
package textfile

import (
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode removes a byte order mark from a file's content, and converts the content to UTF-8 if the mark says UTF-16, as PowerShell
// writes it. Other bytes stay as they are.
func Decode(content []byte) []byte {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), content) // the decoder replaces invalid UTF-16, and never fails
	return text
}

// Read returns the content of a file, decoded with [Decode].
func Read(path string) ([]byte, error) {
	content, err := os.ReadFile(path)
	return Decode(content), err
}
