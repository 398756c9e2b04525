package coordinator

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"storj.io/drpc/drpcmigrate"
	"storj.io/drpc/drpcwire"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/testnet"
)

// deepTxn returns a frame of size bytes with deeply nested transactions.
func deepTxn(size int) []byte {
	buf := make([]byte, size)
	at := size
	wrap := func(tag ...byte) {
		at -= len(tag)
		n := binary.PutUvarint(buf[at-5:], uint64(size-at-len(tag)))
		copy(buf[at-n:], append(slices.Clone(tag), buf[at-5:at-5+n]...))
		at -= n
	}
	for at > 64 {
		wrap(0x22) // Op.txn
		wrap(0x1a) // TxnRequest.success
	}
	request, _ := (&api.Request{Op: &api.Request_Txn{Txn: &api.TxnRequest{}}}).MarshalVT()
	wrap(request[:len(request)-1]...)
	wrap(0x0a) // ClientFrames.requests
	return buf[at:]
}

// frameOfEmptyRequests returns a frame with as many empty requests as fit into size bytes.
func frameOfEmptyRequests(size int) []byte {
	b := make([]byte, 0, size)
	for len(b)+2 <= size {
		b = append(b, 0x0a, 0)
	}
	return b
}

// fullTxns returns the largest frame that a correct client sends.
func fullTxns() *api.ClientFrames {
	ops := make([]*api.Op, 128)
	for i := range ops {
		ops[i] = &api.Op{Op: &api.Op_Put{Put: &api.PutOp{Key: []byte{'k'}}}}
	}
	f := &api.ClientFrames{}
	for i := range uint64(maxRequestsPerFrame) {
		f.Requests = append(f.Requests, &api.Request{Id: i + 1, Op: &api.Request_Txn{Txn: &api.TxnRequest{Success: ops}}})
	}
	return f
}

// measureMemory returns how many bytes f allocates, and the size of the stacks afterwards.
func measureMemory(f func()) (heap, stacks uint64) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc, after.StackSys
}

// TestOversizedMessagesAreRejectedBeforeDecoding checks that a message that would use excessive memory is rejected before it is
// decoded, and that every message of a correct client is accepted.
func TestOversizedMessagesAreRejectedBeforeDecoding(t *testing.T) {
	s := api.NewShapes()
	for name, b := range map[string][]byte{
		"deep":       deepTxn(4 << 20),
		"flat":       frameOfEmptyRequests(4 << 20),
		"no message": bytes.Repeat([]byte{0xff}, 1000),
		"a group":    bytes.Repeat([]byte{0x0b, 0x0c}, 1000),
	} {
		if name == "deep" {
			// Check the test input itself: a small version must decode into a deeply nested transaction.
			var f api.ClientFrames
			err := f.UnmarshalVT(deepTxn(4096))
			if err != nil || f.GetRequests()[0].GetTxn().GetSuccess()[0].GetTxn().GetSuccess()[0].GetTxn() == nil {
				t.Fatalf("the test's input decodes to %v with the error %v, want nested transactions", &f, err)
			}
		}
		heap, _ := measureMemory(func() {
			if e := (*api.BoundsError)(nil); !errors.As(s.Measure(&api.ClientFrames{}, b, api.MaxClientParts), &e) {
				t.Errorf("Measure of the invalid message (case %q) returned no BoundsError, want one", name)
			}
		})
		if heap > 1<<20 {
			t.Errorf("rejecting the invalid message (case %q) allocated %d bytes, want at most 1 MiB", name, heap)
		}
	}
	b, err := fullTxns().MarshalVT()
	if err != nil || len(b) > 1<<20 {
		t.Fatalf("the largest valid frame encodes to %d bytes with the error %v, want at most 1 MiB and no error", len(b), err)
	}
	if e := s.Measure(&api.ClientFrames{}, b, api.MaxClientParts); e != nil {
		t.Errorf("Measure of the largest valid frame = %v, want no error", e)
	}
	heap, _ := measureMemory(func() {
		if err := new(api.ClientFrames).UnmarshalVT(b); err != nil {
			t.Error(err)
		}
	})
	if heap > 48<<20 {
		t.Errorf("decoding the largest valid frame allocated %d bytes, want at most 48 MiB", heap)
	}
}

// sendRaw opens a stream and sends one raw message.
func sendRaw(t *testing.T, raw net.Conn, message []byte) net.Conn {
	t.Helper()
	b := []byte(drpcmigrate.DRPCHeader)
	for i, data := range [][]byte{[]byte(streamMethod), message} {
		kind := drpcwire.KindMessage
		if i == 0 {
			kind = drpcwire.KindInvoke
		}
		b = drpcwire.AppendFrame(b, drpcwire.Frame{ID: drpcwire.ID{Stream: 1, Message: uint64(i + 1)}, Kind: kind, Data: data, Done: true})
	}
	_ = raw.SetWriteDeadline(time.Now().Add(waitTimeout))
	_, _ = raw.Write(b) // The connection may already be closed.
	return raw
}

// TestServerRejectsDeepAndOversizedFrames checks that a server closes streams that send deeply nested frames or frames with too
// many requests, and allocates little memory for them.
func TestServerRejectsDeepAndOversizedFrames(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		good := node.connectClient()
		for name, b := range map[string][]byte{"deep": deepTxn(4 << 20), "flat": frameOfEmptyRequests(4 << 20)} {
			_, before := measureMemory(func() {})
			for range 4 {
				raw := sendRaw(t, node.dialRaw(), b)
				_ = raw.SetReadDeadline(time.Now().Add(waitTimeout))
				r := drpcwire.NewReader(raw)
				last := ""
				for {
					p, err := r.ReadPacket()
					if err != nil {
						break
					}
					last = string(p.Data)
					if p.Kind == drpcwire.KindError {
						break
					}
				}
				if !strings.Contains(last, "which is the limit") {
					t.Errorf("after the oversized frame (case %q), the stream ended with %q, want an error that names the limit",
						name, last)
				}
			}
			if _, after := measureMemory(func() {}); after > before+16<<20 {
				t.Errorf("the oversized frames (case %q) grew the goroutine stacks from %d to %d bytes, want at most 16 MiB of growth",
					name, before, after)
			}
		}
		// Send the same messages as JSON, and in an unsupported protocol.
		for name, body := range map[string]string{
			"deep": `{"success":[` + strings.Repeat(`{"txn":{"success":[`, 200_000),
			"flat": `{"success":[` + strings.Repeat(`{},`, 1_000_000),
		} {
			heap, _ := measureMemory(func() {
				if code, r := node.httpPost("Txn", body); code != 400 || !strings.Contains(r["message"].(string), "which is the limit") {
					t.Errorf("the oversized JSON request (case %q) got status %d and %v, want 400 and a message that names the limit",
						name, code, r)
				}
			})
			if heap > 64<<20 {
				t.Errorf("the oversized JSON request (case %q) allocated %d bytes, want at most 64 MiB", name, heap)
			}
		}
		resp, err := node.httpClient.Post("http://"+memNodeAddress+"/conch.v1.Conch/Txn", "application/protobuf",
			strings.NewReader("\x22\x00"))
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		if resp.StatusCode != 400 {
			t.Errorf("a protobuf body over HTTP got %s, want status 400", resp.Status)
		}
		good.mustPut("k", "v")
	})
}

// TestRequestSizeEstimateIsCloseToMemoryUse checks that the estimated size of a request is not much lower than the memory that the
// request really uses.
func TestRequestSizeEstimateIsCloseToMemoryUse(t *testing.T) {
	acquire := &api.AcquireRequest{Session: 1, Sequence: 1}
	for range 64 {
		acquire.Items = append(acquire.Items, &api.ClaimItem{Name: "n"})
	}
	beats := &api.KeepAliveRequest{}
	for i := range uint64(1024) {
		beats.Sessions = append(beats.Sessions, &api.KeepAlive{Session: i, Number: 1})
	}
	for _, req := range []*api.Request{
		{Op: &api.Request_Acquire{Acquire: acquire}}, {Op: &api.Request_KeepAlive{KeepAlive: beats}}, fullTxns().GetRequests()[0],
		{Op: &api.Request_Status{Status: &api.StatusRequest{}}},
	} {
		k, op := kindOf(req)
		b, _ := req.MarshalVT()
		const times = 100
		kept := make([]*api.Request, times)
		heap, _ := measureMemory(func() {
			for i := range kept {
				kept[i] = new(api.Request)
				_ = kept[i].UnmarshalVT(b)
			}
		})
		if reckoned := len(b) + k.Weight(op); int(heap)/times > 2*reckoned || reckoned > 64<<10+4*int(heap)/times {
			t.Errorf("%T is estimated at %d bytes and uses %d, want an estimate between half the use and 4 times the use plus 64 KiB",
				op, reckoned, int(heap)/times)
		}
	}
}

// TestMemoryForPartiallyReceivedMessagesIsLimited checks that the memory for partially received messages is limited. The connection that
// has been stalled longest is closed first, and connections that use little memory are not affected.
func TestMemoryForPartiallyReceivedMessagesIsLimited(t *testing.T) {
	// The test runs in real time, because the node orders stalled connections by their age.
	c := newTestCluster(t, 1, func(cfg *Config) { cfg.maxInboundBytes, cfg.inboundGracePeriod = 8<<20, time.Nanosecond })
	port := c.nodes[0].listener
	good := connectClient(t, c.addressOf(0))
	half := make([]byte, 3<<20) // the first part of a 4 MiB message
	frame := drpcwire.AppendFrame([]byte(drpcmigrate.DRPCHeader), drpcwire.Frame{
		ID: drpcwire.ID{Stream: 1, Message: 1}, Kind: drpcwire.KindInvoke, Data: []byte(streamMethod), Done: true,
	})
	whole := drpcwire.AppendFrame(nil, drpcwire.Frame{
		ID:   drpcwire.ID{Stream: 1, Message: 2},
		Kind: drpcwire.KindMessage,
		Data: make([]byte, 4<<20-1),
		Done: true,
	})
	frame = append(frame, whole[:len(half)]...)
	var conns []net.Conn
	for range 8 {
		raw, err := testnet.Dial(t, c.addressOf(0))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = raw.Close() })
		conns = append(conns, raw)
		_ = raw.SetWriteDeadline(time.Now().Add(waitTimeout))
		if _, err := raw.Write(frame); err != nil {
			t.Fatal(err)
		}
		if used := port.Stats().Unfinished; used > 8<<20 {
			t.Fatalf("partial messages use %d bytes, want at most 8 MiB", used)
		}
	}
	eventually(t, "six stalled connections to be closed", func() bool { return port.Stats().EvictedForMemory >= 6 })
	_ = conns[0].SetReadDeadline(time.Now().Add(waitTimeout))
	if _, err := conns[0].Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("reading from the longest stalled connection got the error %v, want the server to close it", err)
	}
	good.mustPut("k", "v")
	// Closed connections no longer count against the limit.
	for _, raw := range conns {
		_ = raw.Close()
	}
	eventually(t, "the memory of partial messages to be freed", func() bool { return port.Stats().Unfinished == 0 })
	good.mustPut("large", strings.Repeat("v", 1<<20))
}
