package coordinator

import (
	"fmt"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/coordinator/internal/admission"
	"github.com/conch-lock/conch/internal/wire"
	"github.com/conch-lock/conch/testkit/cost"
)

// The allocation limits for responses and requests between the event loop and the connection. A change that needs more
// must give the reason, and a change that needs less should lower the limit.
const (
	allocsOfResponses = 0   // for encoding and writing a frame of responses
	allocsOfRequests  = 6.2 // for decoding one request: the request, its body, its lock and the lock's name
)

// TestCostOfWritingResponsesStaysWithinAllocationLimit checks that writing responses to a client reuses the memory of the previous frame.
func TestCostOfWritingResponsesStaysWithinAllocationLimit(t *testing.T) {
	const n = 64
	written := 0
	sink := writerFunc(func(p []byte) (int, error) {
		written += len(p)
		return len(p), nil
	})
	st := &stream{
		conn:    &clientport.Conn{Sender: wire.NewSender(nil, sink, nil)},
		packets: wire.NewWriter(sink),
		out:     admission.NewOutbox(1<<20, new(admission.ResponseBudget), func() string { return "me" }),
	}
	answers := make([]*api.Response, n)
	for i := range answers {
		answers[i] = &api.Response{Id: uint64(i + 1), Result: &api.Response_Acquire{Acquire: &api.AcquireResponse{
			State:    api.ClaimState_CLAIM_GRANTED,
			Token:    uint64(i + 1000),
			Revision: uint64(i + 2000),
			Names:    []string{fmt.Sprint("job/", i+10_000_000)},
		}}}
	}
	allocs := testing.AllocsPerRun(100, func() {
		for _, r := range answers {
			st.out.Add(r)
		}
		if wrote, err := st.writeNext(); !wrote || err != nil {
			t.Fatalf("writeNext returned wrote = %t and the error %v, want true and no error", wrote, err)
		}
	})
	cost.AtMost(t, fmt.Sprintf("allocations of a frame of %d responses", n), allocs, allocsOfResponses)
	if written < 101*n*8 {
		t.Errorf("the stream wrote %d bytes for 101 frames of responses, want at least %d", written, 101*n*8)
	}
}

// TestCostOfDecodingRequestsStaysWithinAllocationLimit limits the allocations that a server needs to measure and decode a frame of
// requests.
func TestCostOfDecodingRequestsStaysWithinAllocationLimit(t *testing.T) {
	const n = 64
	var frame api.ClientFrames
	for i := range uint64(n) {
		frame.Requests = append(frame.Requests, &api.Request{
			Id: i + 1,
			Op: &api.Request_Acquire{Acquire: acquireRequest(77, i+1, fmt.Sprint("job/", i+10_000_000))},
		})
	}
	b, err := frame.MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	shapes := api.NewShapes()
	allocs := testing.AllocsPerRun(100, func() {
		fresh := new(api.ClientFrames) // requests outlive their frame, so the message cannot be reused
		if err := shapes.Measure(fresh, b, api.MaxClientParts); err != nil {
			t.Fatal(err)
		}
		if err := fresh.UnmarshalVT(b); err != nil || len(fresh.Requests) != n {
			t.Fatalf("decoded %d requests with the error %v, want %d and no error", len(fresh.Requests), err, n)
		}
	}) / n
	cost.AtMost(t, "allocations of a request that is decoded", allocs, allocsOfRequests)
}
