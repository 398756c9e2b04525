package report

import (
	"fmt"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/admin"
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

// Renewed prints how long a detached lock stays held after a renewal.
func (p *Printer) Renewed(h sdk.Handle, r admin.HandleRenewal) error {
	fields := map[string]any{"name": h.Name(), "token": h.Token(), "ttl_ms": r.TTL.Milliseconds()}
	left := ExactDuration(r.TTL)
	if r.Remaining > 0 {
		fields["remaining_ms"] = r.Remaining.Milliseconds()
	}
	if r.Remaining > 0 && r.Remaining < r.TTL {
		left = Duration(r.Remaining) + ": its maximum hold time (--at-most) ends then"
	}
	return p.Done(fmt.Sprintf("renewed lock %s, token %d, for %s", h.Name(), h.Token(), left), fields)
}

// describeExpiry returns the end of a sentence about a holder whose handle expires after the given time.
func describeExpiry(left time.Duration) string {
	return ", through a handle that expires in " + Duration(max(left, 0))
}
