package rights

import (
	"encoding/binary"
	"fmt"

	"github.com/conch-lock/conch/record"
)

// A grant can end by itself, by cluster time as credentials do. The state machine removes it then, so that
// whoever holds it learns of it as of any other grant that is taken away.

func (g *Grant) fields(c record.Codec) record.Codec {
	if c.Field(record.GrantUntil, g.Until != 0) {
		if record.Int(&c, &g.Until); g.Until <= 0 {
			c.Fail("a grant until %d µs", g.Until)
		}
	}
	return c
}

// endKey orders grants by their ends.
func (g *Grant) endKey() string {
	return string(binary.BigEndian.AppendUint64(nil, uint64(g.Until))) + g.Key()
}

// NextEnd is the cluster time at which the next grant ends by itself; ok is false if none does.
func (t *Table) NextEnd() (at int64, ok bool) {
	if t.empty() {
		return 0, false
	}
	_, g, ok := t.ending.Min()
	if !ok {
		return 0, false
	}
	return g.Until, true
}

// endingGrants lists the grants that end by themselves, the next one first.
func (t *Table) endingGrants() []*Grant {
	if t.empty() {
		return nil
	}
	return t.ending.Values()
}

// EndGrants removes the grants whose time is over. It returns the next table, the rows that differ and
// those grants.
func (t *Table) EndGrants(now int64) (*Table, []Row, []*Grant) {
	e := &editor{next: t.copy()}
	var over []*Grant
	for {
		_, g, ok := e.next.ending.Min()
		if !ok || g.Until > now {
			break
		}
		over = append(over, g)
		e.remove(g.Key())
	}
	e.finish()
	return e.next, e.rows, over
}

func checkLifetime(µs int64) error {
	if µs < 0 || µs > maxLifetime {
		return fmt.Errorf("a lifetime of %d µs: 0 to %d are allowed", µs, int64(maxLifetime))
	}
	return nil
}
