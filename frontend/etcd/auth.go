package etcd

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conch-lock/conch/api"
)

// authServer implements etcd's Auth service. etcd's users and roles map to the identities and roles of the cell.
type authServer struct {
	pb.UnimplementedAuthServer
	*server
}

// errHashedPassword rejects a password that the client has already hashed, because the cell cannot verify bcrypt hashes.
var errHashedPassword = status.Error(codes.InvalidArgument, "conch: bcrypt password hashes are not supported: send the password")

// authEnabled reports whether authentication is enforced.
func (a *authServer) authEnabled(ctx context.Context) (bool, error) {
	mode, e := a.client(ctx).AuthMode(ctx)
	if e != nil {
		return false, toEtcdError(e)
	}
	return mode == api.RightsMode_RIGHTS_ON, nil
}

// AuthStatus reports whether authentication is enabled. The auth revision starts at 1 and grows with each change to users and
// roles.
func (a *authServer) AuthStatus(ctx context.Context, _ *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	on, err := a.authEnabled(ctx)
	if err != nil {
		return nil, err
	}
	at := a.local.NodeStatus()
	return &pb.AuthStatusResponse{Header: a.header(at.Revision), Enabled: on, AuthRevision: 1 + at.PermissionChanges}, nil
}

// AuthEnable enables authentication. As with etcd, the user root must exist and have the role root.
func (a *authServer) AuthEnable(ctx context.Context, _ *pb.AuthEnableRequest) (*pb.AuthEnableResponse, error) {
	header, err := a.setAuthMode(ctx, api.RightsMode_RIGHTS_ON)
	if err == nil {
		return &pb.AuthEnableResponse{Header: header}, nil
	}
	if on, e := a.authEnabled(ctx); e != nil || on {
		return nil, err
	}
	switch user, e := a.UserGet(ctx, &pb.AuthUserGetRequest{Name: rootName}); {
	case e != nil:
		return nil, rpctypes.ErrGRPCRootUserNotExist
	case !slices.Contains(user.GetRoles(), rootName):
		return nil, rpctypes.ErrGRPCRootRoleNotExist
	}
	return nil, err
}

// AuthDisable disables authentication. Users and roles are kept.
func (a *authServer) AuthDisable(ctx context.Context, _ *pb.AuthDisableRequest) (*pb.AuthDisableResponse, error) {
	header, err := a.setAuthMode(ctx, api.RightsMode_RIGHTS_OFF)
	return &pb.AuthDisableResponse{Header: header}, err
}

func (a *authServer) setAuthMode(ctx context.Context, m api.RightsMode) (*pb.ResponseHeader, error) {
	return a.applyAuthChanges(ctx, nil, setChange(&api.RightsItem{Item: &api.RightsItem_Mode{Mode: m}}))
}

// Authenticate exchanges a name and a password for the access token that the client sends with later calls. If the password is
// itself an access token, that token is returned. While authentication is disabled, a wrong password gets etcd's "not enabled"
// error, after which most clients continue without a token.
func (a *authServer) Authenticate(ctx context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	on, err := a.authEnabled(ctx)
	if err != nil {
		return nil, err
	}
	token, e := a.client(ctx).Authenticate(ctx, toCellName(r.GetName()), r.GetPassword())
	switch {
	case e.GetCode() == api.Code_UNAUTHENTICATED && !on:
		return nil, rpctypes.ErrGRPCAuthNotEnabled
	case e.GetCode() == api.Code_UNAUTHENTICATED:
		return nil, rpctypes.ErrGRPCAuthFailed
	case e != nil:
		return nil, toEtcdError(e)
	}
	return &pb.AuthenticateResponse{Header: a.header(a.local.NodeStatus().Revision), Token: token}, nil
}
