package sdk

import (
	"context"
	"slices"

	"github.com/conch-lock/conch/api"
)

// MaxLockValue is the largest value of a lock, in bytes.
const MaxLockValue = 1 << 10

// Proclaim gives an exclusive lock a value, such as how far the work has come. The next holder finds the last one in its
// Predecessor, also if this one dies; to pass it further on, it proclaims it again. The value of a free lock is forgotten with
// the history of the cell, so put data that must last into a key.
//
// The error is that of Err if the lock is not held, and ErrNotEnabled until all nodes of the cell support values. A lock with a value
// is not kept ([KeepFor]).
func (l *Lock) Proclaim(ctx context.Context, value []byte) error {
	const op = "proclaim"
	if len(value) > MaxLockValue {
		return invalid(op, l.Name(), "a value of %d bytes: a lock has at most %d; put larger data into a key", len(value), MaxLockValue)
	}
	if l.item.GetMode() != api.Mode_EXCLUSIVE {
		return invalid(op, l.Name(), "it is not held exclusively, so it can have no value")
	}
	s, value := l.session, slices.Clone(value)
	_, err := s.command(ctx, op, l.Name(), func() error {
		l.stopKeeping()
		return l.check()
	}, func(seq, acked uint64) *api.Request {
		return &api.Request{Op: &api.Request_Proclaim{Proclaim: &api.ProclaimRequest{
			Cell: s.all.cfg.Cell, Session: uint64(s.id), Sequence: seq, Acked: acked, Name: l.Name(), Token: uint64(l.token), Value: value, Lock: true,
		}}}
	}, nil)
	return err
}

// stopKeeping has a kept lock released when this tenure ends.
func (g *grant) stopKeeping() {
	if g = g.root(); g.within != nil && g.err == nil {
		g.within.recall()
	}
}
