package resp

import (
	"bufio"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// maxInlineBytes limits the length of an inline command, including its line ending.
const maxInlineBytes = 4096

// whitespace lists the characters that separate the words of an inline command.
const whitespace = " \t\r\n"

// readInline reads a line and returns its words.
func readInline(r *bufio.Reader) ([]string, error) {
	b, err := r.ReadSlice('\n')
	if len(b) > maxInlineBytes || errors.Is(err, bufio.ErrBufferFull) {
		return nil, fmt.Errorf("%w: inline command too long (limit %d bytes)", ErrProtocol, maxInlineBytes)
	}
	if err != nil {
		return nil, unexpectedEOF(err)
	}
	var words []string
	for line := strings.Trim(string(b), whitespace); line != ""; line = strings.TrimLeft(line, whitespace) {
		word, rest, ok := cutWord(line)
		if !ok {
			return nil, fmt.Errorf("%w: unbalanced quotes in an inline command", ErrProtocol)
		}
		words, line = append(words, word), rest
	}
	if isHTTP(words) {
		return nil, fmt.Errorf("%w: expected a Redis command, got an HTTP request", ErrProtocol)
	}
	return words, nil
}

// isHTTP recognizes a line of an HTTP request. Otherwise a web page could make a browser send commands as a request body.
func isHTTP(words []string) bool {
	return (len(words) > 0 && strings.EqualFold(words[0], "Host:")) ||
		(len(words) == 3 && strings.HasPrefix(words[1], "/") && strings.HasPrefix(words[2], "HTTP/1."))
}

// cutWord splits off the first word of a line. A quoted part ends the word, and must be followed by a blank.
func cutWord(line string) (word, rest string, ok bool) {
	start := strings.IndexAny(line, whitespace+`"'`)
	if start < 0 {
		return line, "", true
	}
	quote := line[start]
	if quote != '"' && quote != '\'' {
		return line[:start], line[start:], true
	}
	b := []byte(line[:start])
	for rest = line[start+1:]; rest != ""; {
		c, size := rest[0], 1
		switch {
		case c == quote:
			return string(b), rest[1:], len(rest) == 1 || strings.Contains(whitespace, rest[1:2])
		case c == '\\' && len(rest) > 1 && (quote == '"' || rest[1] == quote):
			c, size = unescape(rest)
		}
		b, rest = append(b, c), rest[size:]
	}
	return "", "", false
}

// unescape decodes the escape sequence at the start of text, which has at least two bytes.
func unescape(text string) (c byte, size int) {
	if text[1] == 'x' && len(text) >= 4 {
		if n, err := strconv.ParseUint(text[2:4], 16, 8); err == nil {
			return byte(n), 4
		}
	}
	if i := strings.IndexByte("nrtba", text[1]); i >= 0 {
		return "\n\r\t\b\a"[i], 2
	}
	return text[1], 2
}
