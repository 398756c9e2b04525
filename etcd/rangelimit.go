package etcd

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Size limits for a Range request without a key limit. The cell returns such a range in pages, but etcd clients expect the whole
// range in one response.
const (
	maxResponseBytes = 64 << 20 // total size of the key-value pairs in one response
	maxPageBytes     = 2 << 20  // size of one page from the cell
	minSpareBytes    = 8 << 20  // spare memory that a node reports even if it has no free memory
)

// rangeTooLargeError rejects a range that does not fit into one response of limit bytes.
func rangeTooLargeError(limit int) error {
	reason := ""
	if limit < maxResponseBytes {
		reason = ", for which this node has memory"
	}
	return status.Errorf(codes.ResourceExhausted,
		"conch: the range exceeds the response limit of %d MiB%s: set a limit, and read it in pages", limit>>20, reason)
}

// rangeLimit limits one response to maxResponseBytes and to the node's spare memory.
//
// The node's figure for its spare memory dates from the last garbage collection. It is too high after a burst of writes, and too low
// after a large response. Measuring is slow, so a response measures again only when it outgrows a quarter of that figure.
// Up to that size, it fits even if most of the spare memory is gone.
type rangeLimit struct {
	spare   int        // the bytes that the whole response may use
	measure func() int // returns the current spare memory; nil after its one call
	size    int        // the bytes of the response so far
}

// add counts a page, and fails if the response has become too large.
func (l *rangeLimit) add(bytes int) error {
	l.size += bytes
	if l.measure != nil && l.size > l.spare/4 {
		l.spare, l.measure = l.measure(), nil
		if l.spare > minSpareBytes {
			l.spare += l.size / 4 * 3 // Spare memory is three quarters of the free memory, which this response has already reduced.
		}
	}
	if limit := min(l.spare, maxResponseBytes); l.size > limit {
		return rangeTooLargeError(limit)
	}
	return nil
}
