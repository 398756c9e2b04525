package machine

import (
	"errors"
	"fmt"

	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/locks"
)

// From level 4 on, the holder of an exclusive lock can set a value, as an election's leader can. The next holder receives the
// value with its predecessor's tenure.

func (o *Proclaim) fields(c record.Codec) record.Codec {
	record.Flag(&c, record.OfLock, &o.OfLock)
	return c
}

func (o *Proclaim) checkLockValue() error {
	if o.Session == 0 {
		return errors.New("the session is missing: only its holder gives a lock a value")
	}
	if len(o.Value) > locks.MaxValue {
		return fmt.Errorf("a value of %d bytes: a lock has at most %d; put larger data into a key", len(o.Value), locks.MaxValue)
	}
	return nil
}

// applyToLock sets the value of a held lock.
func (o *Proclaim) applyToLock(m *Machine) Reply {
	c := m.locks.Held(o.Name, o.Token)
	if c == nil || c.ID.Session != o.Session {
		return Reply{Code: NotHolder}
	}
	for _, it := range c.Items() {
		if it.Mode != locks.Exclusive {
			return Reply{Code: NotHolder, Key: string(it.Name)}
		}
	}
	m.inRevision(func(locks.Step) { m.locks.SetValue(c, string(o.Value)) })
	return Reply{}
}
