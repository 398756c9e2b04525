package sdk

import (
	"context"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk/internal/rpc"
)

type (
	adminConn = rpc.Conn[Config, Handle, Session, StoppingHolder]
	// adminPort is the part of a Client through which package admin sends its requests.
	adminPort = rpc.Port[adminConn]
)

func newAdminPort(calls *callTable) adminPort {
	return rpc.NewPort(adminConn{
		Config: calls.cfg,
		Do: func(ctx context.Context, op, name string, req *api.Request, isIdempotent bool) (*api.Response, error) {
			if isIdempotent {
				return calls.do(ctx, op, name, req, idempotent)
			}
			return calls.do(ctx, op, name, req, nonIdempotent)
		},
		WithDefaults: func(cfg Config) (_ Config, lookupHost rpc.Resolver, err error) {
			cfg, err = cfg.withDefaults()
			lookupHost, cfg.lookupHost = cfg.lookupHost, nil
			return cfg, lookupHost, err
		},
		RenewHandle: func(ctx context.Context, h Handle, ttl time.Duration) (*api.RenewHandleResponse, error) {
			return h.renew(ctx, calls, "renew lock", ttl)
		},
		NonceOf:          func(s *Session) []byte { return slices.Clone(s.nonce) },
		StoppingHolderOf: stoppingHolderOf,
	})
}
