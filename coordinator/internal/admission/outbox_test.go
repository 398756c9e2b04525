package admission

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/service"
	"github.com/conch-lock/conch/testkit/bubble"
)

// TestExhaustedResponseBudgetDisconnectsClientsWithLargeQueues checks that a client may have only a small queue once the budget is
// exhausted, and that dropped responses are returned to the budget.
func TestExhaustedResponseBudgetDisconnectsClientsWithLargeQueues(t *testing.T) {
	all := new(ResponseBudget)
	response := func(size int) *api.Response {
		return &api.Response{Result: &api.Response_Range{Range: &api.RangeResponse{Kvs: []*api.KeyValue{{Value: make([]byte, size)}}}}}
	}
	others := all.Memory().MaxResponseBytes() - 600<<10
	all.add("others", others)
	me := func() string { return "me" }
	a, b := NewOutbox(8<<20, all, me), NewOutbox(8<<20, all, me)
	if a.Add(response(500 << 10)) {
		t.Error("Add disconnected the client although the response budget has space, want the client to stay connected")
	}
	all.add("others", 100<<10)
	if b.Add(response(200 << 10)) {
		t.Error("Add disconnected a client with only 200 KiB queued, want a small queue to be allowed")
	}
	if !b.Add(response(200 << 10)) {
		t.Error("Add kept a client with 400 KiB queued although the response budget is exhausted, want it to be disconnected")
	}
	a.Close()
	b.Close()
	if n := all.Used(); n != others+100<<10 {
		t.Errorf("%d bytes of closed outboxes still count against the budget, want 0", n-others-100<<10)
	}
	// Responses that a writer takes and writes are returned to the budget in the same way.
	c := NewOutbox(8<<20, all, me)
	c.Add(response(100 << 10))
	c.Take(nil)
	c.Written()
	c.Close()
	if n := all.Used(); n != others+100<<10 {
		t.Errorf("%d bytes of written responses still count against the budget, want 0", n-others-100<<10)
	}
	if proto.Size(response(1)) == 0 {
		t.Error("the test's response encodes to 0 bytes, want more")
	}
}

func TestMessagesAboutSessionsOvertakeDataInTheirOwnOrder(t *testing.T) {
	large := &api.RangeResponse{Kvs: []*api.KeyValue{{Value: make([]byte, targetFrameBytes)}}}
	responses := []*api.Response{
		{Id: 1, Result: &api.Response_Range{Range: large}},
		{Id: 2, Result: &api.Response_Watch{Watch: &api.WatchResponse{}}},
		{Id: 2, Error: &api.Error{Code: api.Code_PERMISSION_DENIED}},
		{Id: 4, Error: &api.Error{Code: api.Code_LIMIT_REACHED}}, // The events of a session follow the error of its attachment.
		{Result: &api.Response_Claim{Claim: &api.ClaimEvent{}}},
		{Id: 3, Result: &api.Response_Range{Range: &api.RangeResponse{}}},
		{Result: &api.Response_Alive{Alive: &api.Alive{}}},
	}
	for prioritizes, want := range map[bool][]int{false: {0, 1, 2, 3, 4, 5, 6}, true: {3, 4, 5, 6, 0, 1, 2}} {
		o := NewOutbox(8<<20, new(ResponseBudget), func() string { return "me" })
		if prioritizes {
			o.PrioritizeSessions()
		}
		for _, r := range responses {
			o.Add(r)
		}
		var order []int
		for o.Bytes() > 0 {
			frame, _ := o.Take(nil)
			for _, r := range frame {
				order = append(order, slices.Index(responses, r))
			}
			o.Written()
		}
		if !slices.Equal(order, want) {
			t.Errorf("with priorities %t, the responses leave in the order %v, want %v", prioritizes, order, want)
		}
	}
}

func TestLargeResponseLeavesAlthoughSmallOnesKeepComing(t *testing.T) {
	o := NewOutbox(8<<20, new(ResponseBudget), func() string { return "me" })
	o.PrioritizeSessions()
	value := &api.KeyValue{Value: make([]byte, 1<<20)}
	large := &api.Response{Id: 1, Result: &api.Response_Range{Range: &api.RangeResponse{Kvs: []*api.KeyValue{value}}}}
	o.Add(large)
	var sent []*api.Response
	for range 2 {
		o.Add(&api.Response{Result: &api.Response_Alive{Alive: &api.Alive{}}})
		sent, _ = o.Take(sent)
		o.Written()
	}
	if !slices.Contains(sent, large) {
		t.Errorf("two frames have %d small responses, want the large response too", len(sent))
	}
}

func TestLargeResultWaitsForAttachAndRenewal(t *testing.T) {
	alive := &api.Response{Result: &api.Response_Alive{Alive: &api.Alive{}}}
	claim := &api.Response{Result: &api.Response_Claim{Claim: &api.ClaimEvent{}}}
	attached := &api.Response{Id: 2, Result: &api.Response_AttachSession{AttachSession: &api.AttachSessionResponse{}}}
	notAttached := &api.Response{Id: 2, Error: &api.Error{Code: api.Code_SESSION_NOT_FOUND}}
	ended := &api.Response{Result: &api.Response_SessionEnded{SessionEnded: &api.SessionEnded{}}}
	const step = time.Millisecond
	for name, test := range map[string]struct {
		size  int
		later []*api.Response // one at each step; nil ends the stream
		wait  time.Duration   // until the result leaves
	}{
		"attached first":    {1 << 20, []*api.Response{attached, claim, alive}, 3 * step},
		"renewed first":     {1 << 20, []*api.Response{alive, attached}, 2 * step},
		"attach rejected":   {1 << 20, []*api.Response{alive, notAttached}, 2 * step},
		"keep-alive lost":   {1 << 20, []*api.Response{attached}, maxDataWait},
		"stream ended":      {1 << 20, []*api.Response{nil}, step},
		"session ended":     {1 << 20, []*api.Response{ended, notAttached}, 2 * step},
		"queue nearly full": {2 << 20, nil, 0},
		"small result":      {100 << 10, nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				o := NewOutbox(2<<20+MaxResponse, new(ResponseBudget), func() string { return "me" })
				o.PrioritizeSessions()
				o.SendFirst(service.NextAcknowledgement)
				o.SendFirst(attached.Id)
				value := &api.KeyValue{Value: make([]byte, test.size)}
				result := &api.Response{Id: 1, Result: &api.Response_Range{Range: &api.RangeResponse{Kvs: []*api.KeyValue{value}}}}
				o.Add(result)
				go func() {
					for _, r := range test.later {
						time.Sleep(step)
						if r == nil {
							o.End(&api.Error{Code: api.Code_UNAVAILABLE})
						} else {
							o.Add(r)
							o.Signal()
						}
					}
				}()
				began := time.Now()
				var sent []*api.Response
				for !slices.Contains(sent, result) {
					frame, _ := o.Take(nil)
					o.Written()
					sent = append(sent, frame...)
					if len(frame) == 0 {
						<-o.Ready()
					}
				}
				if waited := time.Since(began); waited != test.wait {
					t.Errorf("the result left after %v, want %v", waited, test.wait)
				}
				if i := slices.Index(sent, result); test.wait > step && i != len(test.later) {
					t.Errorf("the result left behind %d responses, want all %d", i, len(test.later))
				}
			})
		})
	}
}
