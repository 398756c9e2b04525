package resp

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// Size limits of a command.
const (
	MaxWords = 2048
	MaxBytes = 256 << 10 // total size of the command name and all arguments
	// maxSkippedBytes is the largest oversized command that is read and discarded, so that the client gets an error reply and
	// keeps its connection.
	maxSkippedBytes = 16 << 20
	maxHeaderBytes  = 24 // longest line that holds an array or bulk string length
)

// ErrTooLarge means that a command exceeds MaxWords or MaxBytes. The command has been skipped, and the next command can be read.
var ErrTooLarge = fmt.Errorf("command too large: the limit is %d arguments and %d bytes in total", MaxWords, MaxBytes)

// ErrProtocol means that the input is not valid RESP. No further command can be read from the connection.
var ErrProtocol = errors.New("protocol error")

// Read returns the name and arguments of the next command. It allocates memory as data arrives, because length prefixes cannot
// be trusted.
func Read(r *bufio.Reader) ([]string, error) {
	count := 0
	for count == 0 { // Redis ignores empty lines and empty arrays
		first, err := r.Peek(1)
		if err != nil {
			return nil, err
		}
		if first[0] != '*' {
			if words, err := readInline(r); len(words) > 0 || err != nil {
				return words, err
			}
			continue
		}
		line, err := readHeaderLine(r)
		if err != nil {
			return nil, err
		}
		count, err = parseLength(line, '*')
		if err != nil {
			return nil, err
		}
	}
	var words []string
	size, total := 0, 0
	for range count {
		line, err := readHeaderLine(r)
		if err != nil {
			return nil, unexpectedEOF(err)
		}
		n, err := parseLength(line, '$')
		if err != nil {
			return nil, err
		}
		size, total = size+n, total+n+len(line)
		if total > maxSkippedBytes {
			return nil, fmt.Errorf("%w: %v", ErrProtocol, ErrTooLarge)
		}
		keep := count <= MaxWords && size <= MaxBytes
		word, err := readBulk(r, n, keep)
		if err != nil {
			return nil, unexpectedEOF(err)
		}
		if keep {
			words = append(words, word)
		}
	}
	if len(words) < count {
		return nil, ErrTooLarge
	}
	return words, nil
}

// Buffered reports whether the buffer of r holds a whole command, so that [Read] does not wait. It may report false for
// input that is malformed, and for a command that follows an empty one.
func Buffered(r *bufio.Reader) bool {
	b, _ := r.Peek(r.Buffered()) // peeking at buffered bytes cannot fail
	nextLine := func() (line []byte, ok bool) {
		line, b, ok = bytes.Cut(b, []byte("\n"))
		return bytes.TrimSuffix(line, []byte("\r")), ok
	}
	line, ok := nextLine()
	if !ok || len(bytes.Trim(line, whitespace)) == 0 {
		return false
	}
	if line[0] != '*' {
		return true
	}
	count, _ := parseLength(line, '*') // 0 if it is malformed
	for range count {
		line, ok := nextLine()
		n, err := parseLength(line, '$')
		if !ok || err != nil || len(b) < n+2 {
			return false
		}
		b = b[n+2:]
	}
	return count > 0
}

// readHeaderLine reads a length line such as "*3", without its line ending. The result is valid until the next read.
func readHeaderLine(r *bufio.Reader) ([]byte, error) {
	line, err := r.ReadSlice('\n')
	switch {
	case len(line) > maxHeaderBytes:
		return nil, fmt.Errorf("%w: expected '*' or '$' and a length, got %q…", ErrProtocol, line[:maxHeaderBytes])
	case err != nil && len(line) > 0:
		return nil, unexpectedEOF(err)
	case err != nil:
		return nil, err
	}
	return bytes.TrimSuffix(line[:len(line)-1], []byte("\r")), nil
}

func parseLength(line []byte, kind byte) (int, error) {
	if len(line) > 0 && line[0] == kind {
		switch n, err := strconv.ParseUint(string(line[1:]), 10, 63); {
		case err == nil && n > maxSkippedBytes:
			return 0, fmt.Errorf("%w: %v", ErrProtocol, ErrTooLarge)
		case err == nil:
			return int(n), nil
		}
	}
	return 0, fmt.Errorf("%w: expected '%c' and a length, got %q", ErrProtocol, kind, line)
}

// readBulk reads a bulk string of n bytes and its line ending. It discards the bytes unless keep is set.
func readBulk(r *bufio.Reader, n int, keep bool) (string, error) {
	var word strings.Builder
	for n > 0 {
		part, err := r.Peek(min(n, r.Size()))
		if err != nil {
			return "", err
		}
		if keep {
			word.Write(part)
		}
		n -= len(part)
		_, _ = r.Discard(len(part)) // discarding buffered bytes cannot fail
	}
	end, err := r.Peek(2)
	if err != nil {
		return "", err
	}
	if string(end) != "\r\n" {
		return "", fmt.Errorf("%w: a bulk string is longer than its declared length", ErrProtocol)
	}
	_, _ = r.Discard(2)
	return word.String(), nil
}

func unexpectedEOF(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}
