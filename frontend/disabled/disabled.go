// Package disabled has frontends that stand in for disabled APIs. Each tells its clients, in their protocol, and the node's log
// which flag enables the API.
package disabled

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/frontend"
	"github.com/conch-lock/conch/frontend/redis/resp"
)

const (
	// connTimeout is how long a connection to a disabled API stays open without a request.
	connTimeout = 10 * time.Second
	// maxStreams is how many gRPC calls a connection may have in flight.
	maxStreams = 16
	// grpcUnimplemented is a gRPC status code that etcd's clients do not retry.
	grpcUnimplemented = 12
)

// rejecter rejects the clients of one API.
type rejecter struct {
	lifecycle *frontend.Lifecycle
	log       zerolog.Logger // writes one line a minute at most
	message   string
}

func newRejecter(local *coordinator.Local, api, flag string) *rejecter {
	return &rejecter{
		lifecycle: frontend.NewLifecycle(),
		log:       local.Log().Sample(&zerolog.BurstSampler{Burst: 1, Period: time.Minute}),
		message:   fmt.Sprintf("the %s API is disabled on this Conch node: start the node with --%s=default to enable it", api, flag),
	}
}

// reject logs a client and returns the message for the client.
func (r *rejecter) reject(client string) string {
	r.log.Warn().Str("client", client).Str("reason", r.message).Msg("rejected a client of a disabled API")
	return r.message
}

// Redis answers each command with an error. It keeps the connection open, because clients ignore errors of their handshake.
func Redis(local *coordinator.Local) coordinator.Frontend {
	r := newRejecter(local, "Redis", "redis-cell")
	return r.lifecycle.Frontend(coordinator.Frontend{
		Begins: func(first byte) bool { return first == '*' },
		Words:  []string{"PING", "AUTH", "INFO"},
		ServeConn: r.lifecycle.ServeConn(func(conn *clientport.Conn) {
			reply := resp.Append(nil, resp.Errorf("%s", r.reject(conn.RemoteAddr().String())), 2)
			in := bufio.NewReader(conn)
			for r.extendDeadline(conn) {
				_, err := resp.Read(in)
				if err != nil && !errors.Is(err, resp.ErrProtocol) && !errors.Is(err, resp.ErrTooLarge) {
					return
				}
				conn.RequestDone()
				if _, failed := conn.Write(reply); failed != nil || err != nil {
					return
				}
			}
		}),
	})
}

// ZooKeeper answers four-letter commands such as ruok with text. The handshake has no field for an error, so other clients see
// a closed connection, and only the log names the flag.
func ZooKeeper(local *coordinator.Local) coordinator.Frontend {
	r := newRejecter(local, "ZooKeeper", "zookeeper-cell")
	return r.lifecycle.Frontend(coordinator.Frontend{
		Begins: func(first byte) bool { return first == 0 || ('a' <= first && first <= 'z') },
		ServeConn: r.lifecycle.ServeConn(func(conn *clientport.Conn) {
			message := r.reject(conn.RemoteAddr().String())
			var word [4]byte
			if !r.extendDeadline(conn) {
				return
			}
			if _, err := io.ReadFull(conn, word[:]); err == nil && word[0] != 0 {
				_, _ = fmt.Fprintln(conn, message) // the client is gone
			}
		}),
	})
}

// extendDeadline gives a client time for its next request, and reports false if the node stops.
func (r *rejecter) extendDeadline(conn *clientport.Conn) bool {
	return conn.SetReadDeadline(time.Now().Add(connTimeout)) == nil && r.lifecycle.Stopping().Err() == nil
}

// Consul answers with text, which Consul's clients include in their errors. The status is not 404, which means a missing key.
func Consul(local *coordinator.Local) coordinator.Frontend {
	r := newRejecter(local, "Consul", "consul-cell")
	return r.lifecycle.Frontend(coordinator.Frontend{Routes: map[string]http.Handler{
		"/v1/": http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
			http.Error(w, r.reject(q.RemoteAddr), http.StatusNotImplemented)
		}),
	}})
}

// Etcd answers with a status of gRPC, or of its JSON gateway.
func Etcd(local *coordinator.Local) coordinator.Frontend {
	r := newRejecter(local, "etcd", "etcd-cell")
	gateway := http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		message := r.reject(q.RemoteAddr)
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusNotImplemented)
		_ = json.NewEncoder(w).Encode(map[string]any{"code": grpcUnimplemented, "error": message, "message": message}) // the client is gone
	})
	grpc := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
			w.Header().Set("Content-Type", "application/grpc")
			w.Header().Set("Grpc-Status", fmt.Sprint(grpcUnimplemented))
			w.Header().Set("Grpc-Message", r.reject(q.RemoteAddr))
		}),
		Protocols: new(http.Protocols), HTTP2: &http.HTTP2Config{MaxConcurrentStreams: maxStreams},
		ReadTimeout: connTimeout, IdleTimeout: connTimeout, MaxHeaderBytes: 64 << 10, ErrorLog: log.New(io.Discard, "", 0),
	}
	grpc.Protocols.SetUnencryptedHTTP2(true) // the client port has handled TLS
	r.lifecycle.Go(func(stopping context.Context) {
		<-stopping.Done()
		_ = grpc.Close() // its listeners are closed already
	})
	return r.lifecycle.Frontend(coordinator.Frontend{
		Routes: map[string]http.Handler{"GET /version": gateway, "/v3/": gateway, "/v3beta/": gateway},
		Serve:  grpc.Serve,
	})
}
