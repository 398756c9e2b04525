package jobplan

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
)

const (
	// offsetsPrefix starts a time zone that is given by its offsets instead of a name.
	offsetsPrefix = "offsets:"
	// maxOffsets limits the number of offsets in such a zone.
	maxOffsets = 64
	// maxOffsetSeconds limits the distance of an offset from UTC.
	maxOffsetSeconds = 24 * 60 * 60
)

// decodeZone returns the time zone in the field tz. The field is a name, or offsetsPrefix and a list of numbers: the first offset in
// seconds east of UTC, and then the Unix time and the new offset of each change.
func decodeZone(tz string) (*time.Location, error) {
	list, ok := strings.CutPrefix(tz, offsetsPrefix)
	if !ok {
		return jobrecord.LoadZone(tz)
	}
	if commas := strings.Count(list, ","); commas%2 != 0 || commas >= 2*maxOffsets {
		return nil, fmt.Errorf("got %d numbers: must be an offset, and up to %d pairs of a time and an offset", commas+1, maxOffsets-1)
	}
	var offsets, changes []int64
	for i, text := range strings.Split(list, ",") {
		n, err := strconv.ParseInt(text, 10, 64)
		switch {
		case err != nil:
			return nil, fmt.Errorf("got %.20q: must be a whole number of seconds", text)
		case i%2 == 0 && (n < -maxOffsetSeconds || n > maxOffsetSeconds):
			return nil, fmt.Errorf("got the offset %d: must be within 24 hours of UTC", n)
		case i%2 == 0:
			offsets = append(offsets, n)
		case n < 0 || n > maxUnixMillis/1000 || (len(changes) > 0 && n <= changes[len(changes)-1]):
			return nil, fmt.Errorf("got the time %d: the times must be Unix seconds in ascending order", n)
		default:
			changes = append(changes, n)
		}
	}
	return time.LoadLocationFromTZData(tz, encodeTZif(offsets, changes))
}

// encodeTZif returns a time zone file (RFC 8536) in which offsets[i+1] applies from changes[i] on. Package time has no other way to
// create a zone whose offset changes.
func encodeTZif(offsets, changes []int64) []byte {
	appendHeader := func(b []byte, counts ...int) []byte {
		b = append(append(b, "TZif2"...), make([]byte, 15+3*4)...) // The file has no indicators and no leap seconds.
		for _, n := range counts {
			b = binary.BigEndian.AppendUint32(b, uint32(n))
		}
		return b
	}
	b := appendHeader(nil, 0, 0, 0) // The block of version 1 is empty.
	b = appendHeader(b, len(changes), len(offsets), 1)
	for _, t := range changes {
		b = binary.BigEndian.AppendUint64(b, uint64(t))
	}
	for i := range changes {
		b = append(b, byte(i+1))
	}
	for _, offset := range offsets {
		b = append(binary.BigEndian.AppendUint32(b, uint32(offset)), 0, 0)
	}
	return append(b, 0) // All offsets share one empty abbreviation.
}
