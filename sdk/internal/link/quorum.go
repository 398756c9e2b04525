package link

import (
	"context"

	"github.com/conch-lock/conch/api"
)

// QuorumProbe returns a linearizable read, which a node answers only if it is in sync with a leader that has a quorum.
func (l *Link) QuorumProbe(id uint64) *api.Request {
	return &api.Request{Id: id, Op: &api.Request_WhoAmI{WhoAmI: &api.WhoAmIRequest{Cell: l.cell}}} // needs no permission
}

// Ping returns a request that cancels a nonexistent watch. A node needs no leader, permission or quota to respond to it.
func Ping(id uint64) *api.Request {
	return &api.Request{Id: id, Op: &api.Request_CancelWatch{CancelWatch: &api.CancelWatchRequest{}}}
}

// LacksQuorum reports whether the response to a probe says that the node is out of sync. Other errors, such as an exhausted
// quota, are no reason to leave the node.
func LacksQuorum(r *api.Response) bool {
	code := r.GetError().GetCode()
	return code == api.Code_NO_LEADER || code == api.Code_UNAVAILABLE
}

// AwaitQuorum waits until the node has answered a probe. It must be called before [Link.Read] and [Link.Write]. If the probe
// fails or ctx ends first, it closes the link.
func (l *Link) AwaitQuorum(ctx context.Context) error {
	stop := context.AfterFunc(ctx, func() { l.Close(context.Cause(ctx)) })
	err := l.probe()
	if !stop() {
		return context.Cause(ctx)
	}
	if err != nil {
		l.Close(err)
	}
	return err
}

func (l *Link) probe() error {
	const id = 1
	if err := l.Send(l.QuorumProbe(id)); err != nil {
		return err
	}
	for answered := false; !answered; {
		frames, err := l.stream.receive()
		if err != nil {
			return streamError(err, l.convertError)
		}
		for _, r := range frames.GetResponses() {
			switch {
			case r.GetLeader() != nil:
				l.Leader = r.GetLeader()
			case LacksQuorum(r):
				return l.convertError("quorum check", r.GetError())
			case r.GetId() == id:
				answered = true
			}
		}
	}
	return nil
}
