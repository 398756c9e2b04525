package machine

import (
	"errors"
	"fmt"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/record"
)

// From level 4 on, the holder of an exclusive lock can proclaim a value, as a leader does. The next holder finds it in its
// predecessor.

func (o *Proclaim) fields(c record.Codec) record.Codec {
	record.Flag(&c, record.OfLock, &o.OfLock)
	return c
}

func (o *Proclaim) checkOfLock() error {
	if o.Session == 0 {
		return errors.New("the session is missing: only its holder gives a lock a value")
	}
	if len(o.Value) > locks.MaxValue {
		return fmt.Errorf("a value of %d bytes: a lock has at most %d; put larger data into a key", len(o.Value), locks.MaxValue)
	}
	return nil
}

// applyToLock replaces the value of a grant.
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
	m.change(func(locks.Step) { m.locks.SetValue(c, string(o.Value)) })
	return Reply{}
}
