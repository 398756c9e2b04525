package etcd

import (
	"context"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conch-lock/conch/api"
)

// refusals are the errors whose text clients compare.
var refusals = map[api.Code]error{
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

// errNotEnabled refuses what the cell's level does not have.
var errNotEnabled = status.Error(codes.FailedPrecondition, "conch: not available until all nodes are upgraded: upgrade them, or retry in a moment")

// causes are those of invalid requests.
var causes = map[api.Cause]error{
	api.Cause_DUPLICATE_KEY:       rpctypes.ErrGRPCDuplicateKey,
	api.Cause_TOO_MANY_OPERATIONS: rpctypes.ErrGRPCTooManyOps,
	api.Cause_SESSION_EXISTS:      rpctypes.ErrGRPCLeaseExist,
	api.Cause_OUT_OF_BOUNDS:       rpctypes.ErrGRPCRequestTooLarge,
}

// refusal converts an error of the cell for the client of a call. An anonymous client gets the error at
// which etcd's clients log in.
func (n *node) refusal(ctx context.Context, e *api.Error) error {
	if n.local.RefusedAnonymous(ctx, callerOf(ctx), e) {
		return rpctypes.ErrGRPCUserEmpty
	}
	return refusal(e)
}

// refusal converts an error of the cell. What etcd has no error for keeps its text.
func refusal(e *api.Error) error {
	if err := causes[e.GetCause()]; err != nil {
		return err
	}
	if e.GetCode() == api.Code_UNAVAILABLE && e.GetRetryAfterMs() != 0 { // the node is full: clients try another one
		return status.Error(codes.Unavailable, "conch: "+e.GetMessage())
	}
	if err := refusals[e.GetCode()]; err != nil {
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
