package sdk

import (
	"context"
	"slices"

	"github.com/conch-lock/conch/api"
)

// MaxLockValue is the maximum size of a lock's value, in bytes.
const MaxLockValue = 1 << 10

// Proclaim sets the value of an exclusive lock, such as the holder's address. The next holder finds the last value
// in its Predecessor, even if this holder dies. To pass the value on, that holder must set it again. The value of a
// free lock is dropped with the history, so store durable data in a key.
//
// If the lock is not held, Proclaim returns the same error as Err. A lock with a value is not cached ([KeepFor]).
func (l *Lock) Proclaim(ctx context.Context, value []byte) error {
	const op = "proclaim"
	if len(value) > MaxLockValue {
		return invalidArgument(op, l.Name(), "value is too large: %d bytes (limit %d); store larger data in a key",
			len(value), MaxLockValue)
	}
	if l.item.GetMode() != api.Mode_EXCLUSIVE {
		return invalidArgument(op, l.Name(), "only an exclusive lock can have a value")
	}
	s, value := l.session, slices.Clone(value)
	_, err := s.runCommand(ctx, op, l.Name(), func() error {
		l.kind.stopCachingLocked()
		return l.checkLocked()
	}, func(seq, acked uint64) *api.Request {
		return &api.Request{Op: &api.Request_Proclaim{Proclaim: &api.ProclaimRequest{
			Cell:     s.table.cfg.Cell,
			Session:  uint64(s.id),
			Sequence: seq,
			Acked:    acked,
			Name:     l.Name(),
			Token:    uint64(l.token),
			Value:    value,
			Lock:     true,
		}}}
	}, nil)
	return err
}
