package coordinator

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/service"
	"github.com/conch-lock/conch/testkit/testnet"
)

func TestStreamRejectsFirstRequestOtherThanHello(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		conn := node.dialDRPC()
		stream, err := api.NewDRPCConchClient(conn).Stream(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if err := stream.Send(&api.ClientFrames{
			Requests: []*api.Request{{Id: 1, Op: &api.Request_Status{Status: &api.StatusRequest{}}}},
		}); err != nil {
			t.Fatal(err)
		}
		frames, err := stream.Recv()
		if err != nil {
			t.Fatal(err)
		}
		e := frames.GetResponses()[0].GetError()
		if e.GetCode() != api.Code_INVALID_ARGUMENT || !strings.Contains(e.GetMessage(), "hello") {
			t.Errorf("a Status request before the hello got {%v}, want INVALID_ARGUMENT that mentions the hello", frames)
		}
	})
}

func TestOversizedFrameClosesStream(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		good, bad := node.connectClient(), node.connectClient()
		err := bad.stream.Send(&api.ClientFrames{Requests: []*api.Request{putRequest("k", strings.Repeat("v", 5<<20))}})
		if err == nil {
			bad.awaitStreamEnd()
		}
		// A value above the value limit but within the frame limit is rejected, and the stream stays open.
		r := good.callAndWait(putRequest("k", strings.Repeat("v", 2<<20)))
		if r.GetError().GetCode() != api.Code_INVALID_ARGUMENT {
			t.Errorf("a put of 2 MiB got %v, want INVALID_ARGUMENT", r)
		}
		// Too many requests at once close the stream with an error.
		many := node.connectClient()
		frame := &api.ClientFrames{}
		for range maxRequestsPerFrame + 1 {
			frame.Requests = append(frame.Requests, &api.Request{Id: 9, Op: &api.Request_Status{Status: &api.StatusRequest{}}})
		}
		if err := many.stream.Send(frame); err != nil {
			t.Fatal(err)
		}
		many.awaitStreamEnd()
		many.awaitEvent("the error INVALID_ARGUMENT",
			func(r *api.Response) bool { return r.GetError().GetCode() == api.Code_INVALID_ARGUMENT })
		good.mustPut("k", "v")
	})
}

// TestSnapshotRestoreClosesStreams checks that clients have to repeat their requests after the state was replaced by a snapshot.
func TestSnapshotRestoreClosesStreams(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		a := node.connectClient()
		node.runOnLoop(node.defaultCell.onSnapshotRestored)
		a.awaitStreamEnd()
		a.awaitEvent("the error UNAVAILABLE", func(r *api.Response) bool { return r.GetError().GetCode() == api.Code_UNAVAILABLE })
		node.connectClient().mustPut("k", "v")
	})
}

// TestPanicFailsOnlyItsRequest checks that a panic while serving a request fails only that request.
func TestPanicFailsOnlyItsRequest(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		a := node.connectClient()
		l := node.defaultCell
		answered := make(chan *api.Response, 1)
		broken := l.admittedCall(t, func(r *api.Response) { answered <- r })
		l.loop.Submit(service.Item{Call: &broken.Call, Run: func() { panic("a test") }})
		e := (<-answered).GetError()
		if e.GetCode() != api.Code_INTERNAL || !strings.Contains(e.GetMessage(), "a test") {
			t.Errorf("the request that panicked got {%v}, want INTERNAL with the panic's text \"a test\"", e)
		}
		if e.GetDefinite() {
			t.Errorf("the request that panicked got {%v}, want an error that is not definite", e)
		}
		a.mustPut("k", "v")
	})
}
