package eventloop

import (
	"context"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/machine"
)

// CatchUp waits until this node has applied all entries that were committed when CatchUp was called.
func (l *Loop) CatchUp(ctx context.Context) *api.Error {
	ctx, cancel := context.WithTimeout(ctx, l.CatchUpTimeout)
	defer cancel()
	confirmed := make(chan error, 1)
	l.Post(func() { l.Service.RecheckAfterCatchUp(func(err error) { confirmed <- err }) })
	select {
	case err := <-confirmed:
		if err != nil {
			return apierror.FromError(err)
		}
		return nil
	case <-l.Group.Done():
		return apierror.Stopping()
	case <-ctx.Done():
		return apierror.New(api.Code_UNAVAILABLE,
			"this node did not catch up with the leader in time; the request was not applied: try another node")
	}
}

// ProposeAsync proposes a command of the node itself without waiting. The command may be lost.
func (l *Loop) ProposeAsync(op machine.Op) {
	l.Post(func() { l.Service.SubmitInternal(op, func(machine.Reply, error) {}) })
}

// ProposeAndWait proposes a command of the node itself, and reports whether the command was applied successfully.
func (l *Loop) ProposeAndWait(ctx context.Context, op machine.Op) bool {
	done := make(chan bool, 1)
	submitted := l.Do(ctx, func() {
		l.Service.SubmitInternal(op, func(p machine.Reply, err error) { done <- err == nil && p.Code == machine.OK })
		l.Cell.Flush()
	})
	if !submitted {
		return false
	}
	select {
	case ok := <-done:
		return ok
	case <-ctx.Done():
	case <-l.Group.Done():
	}
	return false
}
