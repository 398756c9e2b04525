package link

import (
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/cost"
)

// What a frame may allocate. A change that needs more gives the reason here; one that
// needs less lowers the figure.
const (
	allocsOfFrame   = 0   // requests, encoded and written
	allocsOfAnswers = 5.2 // each answer of a frame that is decoded
)

// sink is a connection that takes all that is written.
type sink struct {
	net.Conn
	n int
}

func (s *sink) Write(p []byte) (int, error) {
	s.n += len(p)
	return len(p), nil
}
func (s *sink) SetWriteDeadline(time.Time) error { return nil }

// TestCostOfEncodingFrameStaysWithinAllocationLimit checks that encoding a frame reuses the buffer of the previous frame.
func TestCostOfEncodingFrameStaysWithinAllocationLimit(t *testing.T) {
	const n = 64
	conn := &sink{}
	w := newStream(conn, api.NewShapes())
	frame := &api.ClientFrames{}
	for i := range uint64(n) {
		frame.Requests = append(frame.Requests, &api.Request{Id: i + 1, Op: &api.Request_Acquire{Acquire: &api.AcquireRequest{
			Session: 77, Sequence: i + 1, Items: []*api.ClaimItem{{Name: fmt.Sprint("job/", i+10_000_000)}},
		}}})
	}
	allocs := testing.AllocsPerRun(100, func() {
		if err := w.send(frame); err != nil {
			t.Fatal(err)
		}
	})
	cost.AtMost(t, fmt.Sprintf("allocations of a frame of %d requests", n), allocs, allocsOfFrame)
	if conn.n < 101*n*20 {
		t.Errorf("sending 101 frames wrote %d bytes, want at least %d", conn.n, 101*n*20)
	}
}

// TestCostOfDecodingResponsesStaysWithinAllocationLimit limits the allocations per response when a client decodes a frame.
func TestCostOfDecodingResponsesStaysWithinAllocationLimit(t *testing.T) {
	const n = 64
	var frame api.ServerFrames
	for i := range uint64(n) {
		frame.Responses = append(frame.Responses, &api.Response{Id: i + 1, Result: &api.Response_Acquire{Acquire: &api.AcquireResponse{
			State: api.ClaimState_CLAIM_GRANTED, Token: i + 1000, Revision: i + 2000, Names: []string{fmt.Sprint("job/", i+10_000_000)},
		}}})
	}
	b, err := frame.MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	shapes := api.NewShapes()
	allocs := testing.AllocsPerRun(100, func() {
		fresh := new(api.ServerFrames)
		if err := decode(shapes, b, fresh); err != nil || len(fresh.Responses) != n {
			t.Fatalf("decode returned %d responses and the error %v, want %d responses and no error", len(fresh.Responses), err, n)
		}
	}) / n
	cost.AtMost(t, "allocations per decoded response", allocs, allocsOfAnswers)
}
