package machine

import (
	"errors"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
)

// AmendKeys writes keys into the state of a backup, in one revision, before [Machine.Renew] or [Machine.InitFromBackup]. It is no part
// of any log entry. After an error the state must not be used.
func (m *Machine) AmendKeys(keys []store.Record) (err error) {
	if len(keys) == 0 {
		return nil
	}
	m.Begin()
	m.tx.KeepHistory() // Compaction depends on the size of the history, and the restored state must not.
	m.inRevision(func(locks.Step) {
		for _, key := range keys {
			_, putErr := m.tx.Put(store.Keys, key.Key, []byte(key.Value), key.Session)
			err = errors.Join(err, putErr)
		}
	})
	m.flushRows()
	m.Commit()
	m.out, m.committedChanges = Output{}, nil
	return err
}
