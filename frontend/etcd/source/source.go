// Package source reads the keys of an etcd cluster and follows their changes, for importing them into Conch.
package source

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/sleep"
)

// pageSize is the number of keys that one Range request reads.
const pageSize = 1000

// Config holds the settings for connecting to etcd.
type Config struct {
	Address string
	TLS     *tls.Config // nil disables TLS
	// User and Password are used to log in, and to log in again when the token expires. An empty User disables authentication.
	User, Password string
	// RequestTimeout is how long requests are retried while etcd does not respond.
	RequestTimeout time.Duration
}

// Etcd is a read-only client of an etcd cluster.
type Etcd struct {
	cfg  Config
	conn *grpc.ClientConn
	kv   pb.KVClient

	mu    sync.Mutex
	token string
}

// keepAliveTime is how long a connection may be idle before gRPC pings etcd.
const keepAliveTime = 10 * time.Second

// Dial returns a client for etcd. The connection is opened on first use.
func Dial(cfg Config) (*Etcd, error) {
	creds := insecure.NewCredentials()
	if cfg.TLS != nil {
		creds = credentials.NewTLS(cfg.TLS)
	}
	reconnect := backoff.DefaultConfig
	reconnect.MaxDelay = time.Second
	conn, err := grpc.NewClient("dns:///"+cfg.Address, grpc.WithTransportCredentials(creds),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: cfg.RequestTimeout}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepAliveTime, Timeout: cfg.RequestTimeout}))
	if err != nil {
		return nil, fmt.Errorf("etcd at %s: %w", cfg.Address, err)
	}
	return &Etcd{cfg: cfg, conn: conn, kv: pb.NewKVClient(conn)}, nil
}

// Close closes the connection.
func (e *Etcd) Close() error { return e.conn.Close() }

// Login gets a token for the user, if there is one.
func (e *Etcd) Login(ctx context.Context) error {
	if e.cfg.User == "" {
		return nil
	}
	r, err := pb.NewAuthClient(e.conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: e.cfg.User, Password: e.cfg.Password})
	e.mu.Lock()
	defer e.mu.Unlock()
	e.token = r.GetToken()
	return err
}

// withToken adds the user's access token, if there is one, to the metadata of outgoing calls.
func (e *Etcd) withToken(ctx context.Context) context.Context {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.token == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "token", e.token)
}

// isAuthExpired reports whether a call failed because the access token is missing or no longer valid.
func isAuthExpired(err error) bool {
	err = rpctypes.Error(err)
	return errors.Is(err, rpctypes.ErrInvalidAuthToken) || errors.Is(err, rpctypes.ErrAuthOldRevision) ||
		errors.Is(err, rpctypes.ErrUserEmpty)
}

// retryInterval is the wait before a request is retried when etcd is unavailable.
const retryInterval = 200 * time.Millisecond

// readRange sends a Range request. It logs in again if the token has expired, and retries while etcd is unavailable.
func (e *Etcd) readRange(ctx context.Context, q *pb.RangeRequest) (*pb.RangeResponse, error) {
	for start, login := time.Now(), e.cfg.User != ""; ; {
		got, err := e.kv.Range(e.withToken(ctx), q)
		switch {
		case login && isAuthExpired(err):
			login = false
			if err := e.Login(ctx); err != nil {
				return nil, err
			}
			continue
		case errors.Is(rpctypes.Error(err), rpctypes.ErrUserEmpty):
			return nil, ErrNoUser
		case status.Code(err) != codes.Unavailable:
			return got, err
		case time.Since(start) >= e.cfg.RequestTimeout:
			return nil, unreachableError(err)
		}
		if !sleep.For(ctx, retryInterval) {
			return nil, ctx.Err()
		}
	}
}

// ErrUnreachable means that etcd is unreachable or does not respond.
var ErrUnreachable = errors.New("etcd does not respond")

// errSilent means that the connection is open but etcd sends nothing.
var errSilent = status.Error(codes.Unavailable, "the connection is silent")

// unreachableError wraps the error of a call that got no response in ErrUnreachable.
func unreachableError(err error) error {
	return fmt.Errorf("%w: %s", ErrUnreachable, status.Convert(err).Message())
}

// Range is the set of keys with a common prefix. The empty prefix selects all keys.
type Range struct{ key, end []byte }

// Prefix returns the range of all keys that begin with prefix.
func Prefix(prefix string) Range {
	return Range{key: []byte(cmp.Or(prefix, "\x00")), end: []byte(store.PrefixEnd(prefix))}
}

// ErrNoUser means that etcd has authentication enabled and no user was configured.
var ErrNoUser = errors.New("etcd requires a user name and password")

// Keys calls each with every page of keys in a range, in key order. All pages are read at one revision, which Keys returns.
func (e *Etcd) Keys(ctx context.Context, r Range, each func([]*mvccpb.KeyValue) error) (revision int64, err error) {
	q := &pb.RangeRequest{Key: r.key, RangeEnd: r.end, Limit: pageSize}
	for {
		got, err := e.readRange(ctx, q)
		if err != nil {
			return 0, err
		}
		if q.Revision == 0 {
			q.Revision = got.GetHeader().GetRevision()
		}
		if err := each(got.GetKvs()); err != nil {
			return 0, err
		}
		if !got.GetMore() || len(got.GetKvs()) == 0 {
			return q.Revision, nil
		}
		q.Key = append(got.GetKvs()[len(got.GetKvs())-1].GetKey(), 0)
	}
}

// currentRevision returns etcd's latest revision. It only needs read permission for the range.
func (e *Etcd) currentRevision(ctx context.Context, r Range) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, e.cfg.RequestTimeout)
	defer cancel()
	got, err := e.readRange(ctx, &pb.RangeRequest{Key: r.key, RangeEnd: r.end, CountOnly: true})
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = errSilent
	}
	return got.GetHeader().GetRevision(), err
}

// rangeChanged reports whether the keys of a range differ between two revisions.
func (e *Etcd) rangeChanged(ctx context.Context, r Range, from, to int64) (bool, error) {
	var counts [2]int64
	for i, revision := range [...]int64{max(from, 1), to} {
		got, err := e.readRange(ctx, &pb.RangeRequest{Key: r.key, RangeEnd: r.end, Revision: revision, CountOnly: true})
		if err != nil {
			return false, err
		}
		counts[i] = got.GetCount()
	}
	if counts[0] != counts[1] {
		return true, nil
	}
	got, err := e.readRange(ctx, &pb.RangeRequest{
		Key: r.key, RangeEnd: r.end, Revision: to, MinModRevision: from + 1, KeysOnly: true, Limit: 1,
	})
	return len(got.GetKvs()) > 0, err
}
