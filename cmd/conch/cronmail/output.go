package cronmail

import (
	"fmt"
	"strings"
	"sync"

	"github.com/conch-lock/conch/internal/secretfile"
)

const (
	// MaxOutputBytes limits the output in a mail. Half of it is the start of the output, and half is the end.
	MaxOutputBytes = 1 << 20
	// maxTokenBytes exceeds the length of an access token.
	maxTokenBytes = 128
)

// Output collects what a command writes. The zero value is empty, and Write is safe for concurrent use.
type Output struct {
	mu         sync.Mutex
	head, tail []byte
	total      int64
}

// Write implements io.Writer.
func (o *Output) Write(p []byte) (int, error) {
	const endBytes = MaxOutputBytes / 2
	o.mu.Lock()
	defer o.mu.Unlock()
	o.total += int64(len(p))
	toHead := min(len(p), endBytes-len(o.head))
	o.head = append(o.head, p[:toHead]...)
	o.tail = append(o.tail, p[toHead:]...)
	o.tail = o.tail[max(0, len(o.tail)-endBytes):]
	return len(p), nil
}

// String returns the output without the secrets of access tokens. It keeps the command's encoding.
func (o *Output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.total <= MaxOutputBytes {
		return secretfile.RedactTokens(string(o.head) + string(o.tail))
	}
	// The tail may begin within a token, where the secret cannot be recognized.
	tail := secretfile.RedactTokens(string(o.tail))[maxTokenBytes:]
	head := strings.TrimSuffix(secretfile.RedactTokens(string(o.head)), "\n")
	return fmt.Sprintf("%s\n[bytes omitted: %d]\n%s", head, o.total-MaxOutputBytes+maxTokenBytes, tail)
}
