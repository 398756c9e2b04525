// Package latency delays a stream of data as a network link does: reads continue while earlier data is still in flight.
package latency

import (
	"bytes"
	"io"
	"time"
)

const (
	maxChunkBytes = 32 << 10
	// maxChunks limits the reads in flight. At the limit, the sender is slowed down.
	maxChunks = 256
)

// Forward reads until an error, and passes the data of each read to deliver once the delay has elapsed. Forward calls
// delay after each read. The end of the stream is delayed too: Forward returns when the end would have arrived.
func Forward(from io.Reader, delay func() time.Duration, deliver func(data []byte)) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	chunks := make(chan chunk, maxChunks)
	go func() { // The loop below waits for this goroutine to close chunks.
		defer close(chunks)
		for buffer := make([]byte, maxChunkBytes); ; {
			n, err := from.Read(buffer)
			chunks <- chunk{bytes.Clone(buffer[:n]), time.Now().Add(delay())}
			if err != nil {
				return
			}
		}
	}()
	for c := range chunks {
		time.Sleep(time.Until(c.due))
		if len(c.data) > 0 {
			deliver(c.data)
		}
	}
}
