package etcd

import (
	"context"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conch-lock/conch/api"
)

// etcdErrorByCode maps Conch's error codes to etcd's errors, whose exact texts clients compare.
var etcdErrorByCode = map[api.Code]error{
	api.Code_UNKNOWN_OUTCOME:   rpctypes.ErrGRPCTimeout,
	api.Code_NO_LEADER:         rpctypes.ErrGRPCNoLeader,
	api.Code_OVERLOADED:        rpctypes.ErrGRPCRequestTooManyRequests,
	api.Code_UNAVAILABLE:       rpctypes.ErrGRPCStopped,
	api.Code_SESSION_NOT_FOUND: rpctypes.ErrGRPCLeaseNotFound,
	api.Code_SESSION_OVER:      rpctypes.ErrGRPCLeaseNotFound,
	api.Code_NO_SPACE:          rpctypes.ErrGRPCNoSpace,
	api.Code_COMPACTED:         rpctypes.ErrGRPCCompacted,
	api.Code_FUTURE_REVISION:   rpctypes.ErrGRPCFutureRev,
	api.Code_NOT_FOUND:         rpctypes.ErrGRPCKeyNotFound,
	api.Code_NOT_ENABLED:       errNotEnabled,
	api.Code_UNAUTHENTICATED:   rpctypes.ErrGRPCInvalidAuthToken,
	api.Code_PERMISSION_DENIED: rpctypes.ErrGRPCPermissionDenied,
	api.Code_MEMBER_REFUSED:    rpctypes.ErrGRPCMemberNotEnoughStarted,
}

// errNotEnabled rejects a request that needs a higher feature level than the cell has.
var errNotEnabled = status.Error(codes.FailedPrecondition,
	"conch: not available until all nodes are upgraded: upgrade them, or retry in a moment")

// etcdErrorByCause maps the causes of invalid requests to etcd's errors.
var etcdErrorByCause = map[api.Cause]error{
	api.Cause_DUPLICATE_KEY:       rpctypes.ErrGRPCDuplicateKey,
	api.Cause_TOO_MANY_OPERATIONS: rpctypes.ErrGRPCTooManyOps,
	api.Cause_SESSION_EXISTS:      rpctypes.ErrGRPCLeaseExist,
	api.Cause_OUT_OF_BOUNDS:       rpctypes.ErrGRPCRequestTooLarge,
}

// errorForCaller converts an error from the cell to a gRPC error for the calling client. An anonymous client that was denied
// access gets the error that makes etcd clients log in.
func (n *server) errorForCaller(ctx context.Context, e *api.Error) error {
	if n.local.RejectedAnonymous(ctx, callerOf(ctx), e) {
		return rpctypes.ErrGRPCUserEmpty
	}
	return toEtcdError(e)
}

// toEtcdError converts an error from the cell to a gRPC error. An error without an etcd equivalent keeps its message.
func toEtcdError(e *api.Error) error {
	if err := etcdErrorByCause[e.GetCause()]; err != nil {
		return err
	}
	// The node is at capacity; Unavailable makes clients try another node.
	if e.GetCode() == api.Code_UNAVAILABLE && e.GetRetryAfterMs() != 0 {
		return status.Error(codes.Unavailable, "conch: "+e.GetMessage())
	}
	if err := etcdErrorByCode[e.GetCode()]; err != nil {
		return err
	}
	code := codes.Unknown
	switch e.GetCode() {
	case api.Code_INVALID_ARGUMENT:
		code = codes.InvalidArgument
	case api.Code_LIMIT_REACHED:
		code = codes.ResourceExhausted
	case api.Code_INTERNAL:
		code = codes.Internal
	}
	return status.Error(code, "conch: "+e.GetMessage())
}
