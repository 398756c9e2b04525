package resp

import (
	"fmt"
	"math"
	"strconv"
)

// Reply is the reply to a command: one of the types in this package, or nil for a null reply.
type Reply interface{ reply() }

// The kinds of replies. RESP2 has no maps and no doubles: they are sent as arrays and strings.
type (
	// Status is a simple string without line breaks, such as OK.
	Status string
	// Error is an error reply. Its first word is an upper-case error code, such as ERR.
	Error string
	// Int is an integer reply.
	Int int64
	// Bulk is a binary-safe string reply.
	Bulk string
	// Double is a floating-point reply, used for the scores of sorted sets.
	Double float64
	// Array is an array reply. A nil Array is the reply to an aborted transaction.
	Array []Reply
	// Map is a map reply, stored as alternating keys and values.
	Map []Reply
	// Pairs holds alternating members and scores. RESP3 sends each pair as an array.
	Pairs []Reply
)

func (Status) reply() {}
func (Error) reply()  {}
func (Int) reply()    {}
func (Bulk) reply()   {}
func (Double) reply() {}
func (Array) reply()  {}
func (Map) reply()    {}
func (Pairs) reply()  {}

// OK is the reply of a successful command that returns no value.
const OK = Status("OK")

// Errorf returns an error of the general kind ERR.
func Errorf(format string, args ...any) Error { return Error("ERR " + fmt.Sprintf(format, args...)) }

// String returns the shortest text that parses back to the same number.
func (d Double) String() string {
	switch f := float64(d); {
	case math.IsInf(f, 1):
		return "inf"
	case math.IsInf(f, -1):
		return "-inf"
	case f == 0 || (math.Abs(f) >= 1e-4 && math.Abs(f) < 1e17):
		return strconv.FormatFloat(f, 'f', -1, 64)
	}
	return strconv.FormatFloat(float64(d), 'g', -1, 64)
}

// Append appends the encoding of a reply to b. version is the RESP version, 2 or 3.
func Append(b []byte, r Reply, version int) []byte {
	switch r := r.(type) {
	case Status:
		return appendLine(b, '+', string(r))
	case Error:
		return appendLine(b, '-', string(r))
	case Int:
		return appendNumber(b, ':', int64(r))
	case Bulk:
		return append(append(appendNumber(b, '$', int64(len(r))), r...), '\r', '\n')
	case Double:
		if version == 2 {
			return Append(b, Bulk(r.String()), version)
		}
		return appendLine(b, ',', r.String())
	case Map:
		if version == 2 {
			return appendAggregate(b, '*', len(r), r, version)
		}
		return appendAggregate(b, '%', len(r)/2, r, version)
	case Pairs:
		if version == 2 {
			return appendAggregate(b, '*', len(r), r, version)
		}
		b = appendNumber(b, '*', int64(len(r)/2))
		for i := 0; i < len(r); i += 2 {
			b = appendAggregate(b, '*', 2, r[i:i+2], version)
		}
		return b
	case Array:
		if r != nil {
			return appendAggregate(b, '*', len(r), r, version)
		}
		if version == 2 {
			return append(b, "*-1\r\n"...)
		}
	}
	if version == 2 {
		return append(b, "$-1\r\n"...)
	}
	return append(b, "_\r\n"...)
}

// Size returns the approximate encoded size of a reply in bytes.
func Size(r Reply) int {
	var list []Reply
	size := 16
	switch r := r.(type) {
	case Status:
		size += len(r)
	case Error:
		size += len(r)
	case Bulk:
		size += len(r)
	case Array:
		list = r
	case Map:
		list = r
	case Pairs:
		list = r
	}
	for _, x := range list {
		size += Size(x)
	}
	return size
}

// appendLine appends a one-line reply. It replaces line breaks with spaces, so that client input in a message cannot inject
// another reply.
func appendLine(b []byte, kind byte, text string) []byte {
	b = append(b, kind)
	for i := range len(text) {
		c := text[i]
		if c == '\r' || c == '\n' {
			c = ' '
		}
		b = append(b, c)
	}
	return append(b, '\r', '\n')
}

func appendNumber(b []byte, kind byte, n int64) []byte {
	return append(strconv.AppendInt(append(b, kind), n, 10), '\r', '\n')
}

func appendAggregate(b []byte, kind byte, count int, list []Reply, version int) []byte {
	b = appendNumber(b, kind, int64(count))
	for _, x := range list {
		b = Append(b, x, version)
	}
	return b
}
