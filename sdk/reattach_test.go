package sdk

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
)

// TestReconnectNeedsOneRoundTripToRenewSession leaves a holder time for one slow response, but not for two in a row. An acknowledgement
// counts only once the AttachSession response has told which locks are still held.
func TestReconnectNeedsOneRoundTripToRenewSession(t *testing.T) {
	const slow = 800 * time.Millisecond
	for name, row := range map[string]struct {
		attach, keepAlive fault
		want              error
	}{
		"acknowledgement first": {fault{delay: slow}, fault{delay: slow / 2}, nil},
		"attach first":          {fault{delay: slow}, fault{delay: slow + time.Millisecond}, nil},
		"rejected attach":       {fault{refuse: &api.Error{Code: api.Code_LIMIT_REACHED}, delay: slow / 2}, fault{}, nil},
		"no attach":             {fault{loseReply: true}, fault{}, ErrSessionExpired},
	} {
		t.Run(name, func(t *testing.T) {
			withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
				s := mustOpenSession(t, c)
				held := mustLock(t, s, "job")
				deadline := time.Now().Add(s.safeTTL)
				setHookOnAllNodes(f, func(r *api.Request) fault { return fault{lose: r.GetKeepAlive() != nil} })
				time.Sleep(time.Until(deadline) - slow*7/5)
				whileDisconnected(f, 0, func() {
					for _, n := range f.nodes {
						n.hook = func(r *api.Request) fault {
							switch {
							case r.GetAttachSession() != nil:
								return row.attach
							case r.GetKeepAlive() != nil:
								return row.keepAlive
							}
							return fault{}
						}
					}
				})
				time.Sleep(time.Until(deadline) + time.Millisecond)
				wantError(t, "the lock after its old deadline", held.Err(), row.want)
			})
		})
	}
}

// TestAcknowledgementBehindMissedEventDoesNotCount sends the news of a loss, and then an acknowledgement, on a connection that the client
// has left. The client ignores the event there, and the new connection never repeats it.
func TestAcknowledgementBehindMissedEventDoesNotCount(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := mustOpenSession(t, c)
		held, former := mustLock(t, s, "job"), s.attachedConn
		deadline := time.Now().Add(s.safeTTL)
		setHookOnAllNodes(f, func(r *api.Request) fault { return fault{lose: r.GetKeepAlive() != nil || r.GetAttachSession() != nil} })
		time.Sleep(4 * time.Second)
		whileDisconnected(f, 0, func() {})
		time.Sleep(time.Second)
		alive := &api.Alive{Sessions: []*api.KeepAlive{{Session: uint64(s.ID()), Number: 1}}}
		loss := &api.ClaimEvent{Session: uint64(s.ID()), Sequence: 1, Error: &api.Error{Code: api.Code_CLAIM_BROKEN}}
		former.Receive(&api.ServerFrames{Responses: []*api.Response{
			{Result: &api.Response_Claim{Claim: loss}}, {Result: &api.Response_Alive{Alive: alive}},
		}})
		time.Sleep(time.Until(deadline) + time.Millisecond)
		wantError(t, "the lock after its deadline", held.Err(), ErrSessionExpired)
	})
}
