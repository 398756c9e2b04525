package etcd

import (
	"bytes"
	"context"
	"net"
	"sync"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// recordingConn is a connection that records the bytes that it receives.
type recordingConn struct {
	net.Conn
	mu       sync.Mutex
	received bytes.Buffer
}

func (t *recordingConn) Read(p []byte) (int, error) {
	n, err := t.Conn.Read(p)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.received.Write(p[:n])
	return n, err
}

// countFrames counts the received HTTP/2 frames by type.
func (t *recordingConn) countFrames() map[http2.FrameType]int {
	t.mu.Lock()
	defer t.mu.Unlock()
	found := map[http2.FrameType]int{}
	for read := http2.NewFramer(nil, &t.received); ; {
		f, err := read.ReadFrame()
		if err != nil { // All frames have been read.
			return found
		}
		if p, ok := f.(*http2.PingFrame); !ok || !p.IsAck() {
			found[f.Header().Type]++
		}
	}
}

// TestUnaryCallsCauseNoHTTP2PingsAndAtMostOneWindowUpdate checks that a node sends only the responses to calls, and no other frames.
// Estimating each connection's bandwidth would cost a ping and its acknowledgement for each call.
func TestUnaryCallsCauseNoHTTP2PingsAndAtMostOneWindowUpdate(t *testing.T) {
	_, endpoint := sharedClient(t)
	var tapped recordingConn
	conn := must[*grpc.ClientConn](t)(grpc.NewClient("passthrough:///"+endpoint, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, address string) (_ net.Conn, err error) {
			tapped.Conn, err = new(net.Dialer).DialContext(ctx, "tcp", address)
			return &tapped, err
		})))
	defer conn.Close()
	const calls = 20
	for range calls {
		must[*etcdserverpb.RangeResponse](t)(etcdserverpb.NewKVClient(conn).
			Range(timeoutContext(t), &etcdserverpb.RangeRequest{Key: []byte("frames")}))
	}
	got := tapped.countFrames()
	for frame, want := range map[http2.FrameType]int{http2.FrameData: calls, http2.FrameHeaders: 2 * calls, http2.FramePing: 0} {
		if got[frame] != want {
			t.Errorf("the node sent %d %v frames for %d calls, want %d", got[frame], frame, calls, want)
		}
	}
	if n := got[http2.FrameWindowUpdate]; n > 1 {
		t.Errorf("the node sent %d WINDOW_UPDATE frames for %d calls, want at most 1", n, calls)
	}
}
