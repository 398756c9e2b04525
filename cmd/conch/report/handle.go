package report

import (
	"time"

	"github.com/conch-lock/conch/sdk"
)

// Acquired prints the handle and the fencing token of a detached lock. names lists all locks that the handle holds.
func (p *Printer) Acquired(h sdk.Handle, names []string, ttl time.Duration) error {
	if p.JSON {
		return p.WriteJSON(struct {
			Handle    string    `json:"handle"`
			Token     sdk.Token `json:"token"`
			Name      string    `json:"name"`
			Names     []string  `json:"names,omitempty"`
			TTLMillis int64     `json:"ttl_ms"`
		}{h.String(), h.Token(), names[0], names[1:], ttl.Milliseconds()})
	}
	return p.Line("%s %d", h, h.Token())
}
