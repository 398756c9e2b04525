package memcell

import (
	"context"
	"io"
	"net"
	"testing"

	"storj.io/drpc/drpcmux"
	"storj.io/drpc/drpcserver"

	"github.com/conch-lock/conch/api"
)

// maxUnsent is the most responses that may be queued for a client.
const maxUnsent = 1 << 14

// Handler receives the requests of one stream.
type Handler interface {
	// Take receives the requests of one frame.
	Take([]*api.Request)
	// Close is called when the stream has ended.
	Close()
}

// Serve speaks the wire protocol on the server's end of a connection, until the connection ends. open creates the handler
// of a stream, or rejects the stream. Any goroutine may call send, which does not block.
func Serve(tb testing.TB, conn net.Conn, open func(send func(*api.Response)) (Handler, error)) {
	defer conn.Close()
	const magic = "DRPC!!!1"
	head := make([]byte, len(magic))
	if _, err := io.ReadFull(conn, head); err != nil || string(head) != magic {
		return
	}
	mux := drpcmux.New()
	if err := api.DRPCRegisterConch(mux, &streamServer{tb: tb, conn: conn, open: open}); err != nil {
		tb.Error(err)
	}
	_ = drpcserver.New(mux).ServeOne(context.Background(), conn) // Every connection ends with an error.
}

// streamServer serves streams, and rejects unary calls, which the Go client does not make.
type streamServer struct {
	api.DRPCConchUnimplementedServer
	tb   testing.TB
	conn net.Conn
	open func(send func(*api.Response)) (Handler, error)
}

func (s *streamServer) Stream(stream api.DRPCConch_StreamStream) error {
	unsent, ended, sent := make(chan *api.Response, maxUnsent), make(chan struct{}), make(chan struct{})
	h, err := s.open(func(r *api.Response) {
		select {
		case unsent <- r:
		default:
			s.tb.Errorf("memcell: more than %d responses wait for a client", maxUnsent)
		}
	})
	if err != nil {
		return err
	}
	defer h.Close()
	go func() { // The goroutine ends with the stream.
		defer close(sent)
		for {
			select {
			case r := <-unsent:
				if stream.Send(&api.ServerFrames{Responses: []*api.Response{r}}) != nil {
					return
				}
			case <-ended:
				return
			}
		}
	}()
	for frames, err := stream.Recv(); err == nil; frames, err = stream.Recv() {
		h.Take(frames.GetRequests())
	}
	close(ended)
	_ = s.conn.Close()
	<-sent
	return nil
}
