package rbac

import (
	"encoding/binary"
	"fmt"

	"github.com/conch-lock/conch/internal/record"
)

// A grant can expire at a cluster time, like a credential. The state machine then removes the grant, so that its holder is
// affected exactly as if an administrator had removed it.

func (g *Grant) fields(c record.Codec) record.Codec {
	if c.Field(record.GrantUntil, g.Until != 0) {
		record.Int(&c, &g.Until)
		if g.Until <= 0 {
			c.Fail("a grant until %d µs", g.Until)
		}
	}
	return c
}

// expiryKey returns an index key that sorts grants by expiry time.
func (g *Grant) expiryKey() string {
	return string(binary.BigEndian.AppendUint64(nil, uint64(g.Until))) + g.Key()
}

// NextEnd returns the cluster time at which the next grant expires. ok is false if no grant expires.
func (t *Table) NextEnd() (at int64, ok bool) {
	if t.empty() {
		return 0, false
	}
	_, g, ok := t.expiringGrants.Min()
	if !ok {
		return 0, false
	}
	return g.Until, true
}

// temporaryGrants returns the grants that expire, soonest first.
func (t *Table) temporaryGrants() []*Grant {
	if t.empty() {
		return nil
	}
	return t.expiringGrants.Values()
}

// EndGrants removes the expired grants. It returns the new table, the changed rows and the removed grants.
func (t *Table) EndGrants(now int64) (*Table, []Row, []*Grant) {
	e := &editor{next: t.clone()}
	var expired []*Grant
	for {
		_, g, ok := e.next.expiringGrants.Min()
		if !ok || g.Until > now {
			break
		}
		expired = append(expired, g)
		e.remove(g.Key())
	}
	e.finish()
	return e.next, e.rows, expired
}

func checkLifetime(µs int64) error {
	if µs < 0 || µs > maxLifetime {
		return fmt.Errorf("a lifetime of %d µs: 0 to %d are allowed", µs, int64(maxLifetime))
	}
	return nil
}
