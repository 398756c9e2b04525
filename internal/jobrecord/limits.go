package jobrecord

import (
	"errors"
	"fmt"
	"strings"
)

// Any client can write a job's key, so these limits apply before a value is decoded. The largest record that a client writes has 51
// entries, about 1,700 values, and 497 KiB if JSON escapes every byte of its texts. The rest is left for the fields of later versions.
const (
	// MaxBytes limits the size of a stored record.
	MaxBytes = 512 << 10
	// maxEntries limits each JSON array, and so the runs and pause entries.
	maxEntries = 2 * MaxRuns
	// maxValues limits the total number of array elements and object fields.
	maxValues = 4096
	// maxDepth limits the nesting of arrays and objects.
	maxDepth = 16
)

// maxDecodeErrorBytes limits an error of the JSON decoder, which may repeat its input.
const maxDecodeErrorBytes = 200

// errNoRecord starts every error of Parse.
var errNoRecord = errors.New("not a job record")

// checkLimits returns an error if decoding a value could take too much memory or time. It allocates nothing, and leaves the syntax to
// the decoder.
func checkLimits(value []byte) error {
	if len(value) > MaxBytes {
		return fmt.Errorf("%d bytes exceed the limit of %d", len(value), MaxBytes)
	}
	var entries [maxDepth + 1]int // for each open array, the number of elements so far; 0 for an object
	depth, values := 0, 0
	for i := 0; i < len(value); i++ {
		switch value[i] {
		case '"':
			i = findStringEnd(value, i)
			continue
		case '[', '{':
			depth++
			if depth > maxDepth {
				return fmt.Errorf("nested more than %d levels deep", maxDepth)
			}
			entries[depth] = 0
			if value[i] == '[' {
				entries[depth] = 1
			}
		case ']', '}':
			depth = max(0, depth-1)
			continue
		case ',':
			if entries[depth] > 0 {
				entries[depth]++
			}
		default:
			continue
		}
		values++
		if entries[depth] > maxEntries {
			return fmt.Errorf("more than %d runs or other entries in one list", maxEntries)
		}
		if values > maxValues {
			return fmt.Errorf("more than %d JSON values", maxValues)
		}
	}
	return nil
}

// findStringEnd returns the index of the quote that closes the JSON string at start, or an index beyond the value if there is none.
func findStringEnd(value []byte, start int) int {
	i := start + 1
	for ; i < len(value) && value[i] != '"'; i++ {
		if value[i] == '\\' {
			i++
		}
	}
	return i
}

// shortenError returns err, or the start of its text if the text is long.
func shortenError(err error) error {
	if text := err.Error(); len(text) > maxDecodeErrorBytes {
		return errors.New(strings.ToValidUTF8(text[:maxDecodeErrorBytes], "") + "…")
	}
	return err
}

// DescribeInvalid turns an error of Parse into a job's problem, in the form of [Summary.Problem].
func DescribeInvalid(err error) string {
	return "has an invalid record (" + strings.TrimPrefix(err.Error(), errNoRecord.Error()+": ") + ")"
}
