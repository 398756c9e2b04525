package etcd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/metadata"
)

// TestUsersAndRolesManagedViaEtcdAPIControlAccess checks that users and roles can be created, used and deleted through etcd's API alone.
func TestUsersAndRolesManagedViaEtcdAPIControlAccess(t *testing.T) {
	endpoint := startOwnCluster(t, 1).Endpoints()[0]
	c := dialEtcd(t, endpoint)
	refused := func(want error, f func(ctx context.Context) error) {
		t.Helper()
		if err := f(timeoutContext(t)); !errors.Is(err, want) {
			t.Errorf("a request that must be rejected returned the error %v, want %q", err, want)
		}
	}
	proxied := metadata.AppendToOutgoingContext(timeoutContext(t), "x-forwarded-for", "203.0.113.9")
	if _, err := c.UserAdd(proxied, "root", "of a stranger"); err == nil || !strings.Contains(err.Error(), "forwarded by a proxy") {
		t.Errorf("adding the first administrator through a proxy returned %v, want an error with %q", err, "forwarded by a proxy")
	}
	refused(rpctypes.ErrRootUserNotExist, func(ctx context.Context) error {
		_, err := c.AuthEnable(ctx)
		return err
	})
	must[*clientv3.AuthUserAddResponse](t)(c.UserAdd(timeoutContext(t), "root", "toor"))
	refused(rpctypes.ErrRootRoleNotExist, func(ctx context.Context) error {
		_, err := c.AuthEnable(ctx)
		return err
	})
	refused(rpctypes.ErrUserAlreadyExist, func(ctx context.Context) error {
		_, err := c.UserAdd(ctx, "root", "x")
		return err
	})
	refused(rpctypes.ErrUserNotFound, func(ctx context.Context) error {
		_, err := c.UserGrantRole(ctx, "ann", "root")
		return err
	})
	must[*clientv3.AuthUserGrantRoleResponse](t)(c.UserGrantRole(timeoutContext(t), "root", "root"))
	must[*clientv3.AuthUserAddResponse](t)(c.UserAdd(timeoutContext(t), "ann", "pass"))
	must[*clientv3.AuthRoleAddResponse](t)(c.RoleAdd(timeoutContext(t), "jobs"))
	refused(rpctypes.ErrRoleAlreadyExist, func(ctx context.Context) error {
		_, err := c.RoleAdd(ctx, "jobs")
		return err
	})
	must[*clientv3.AuthRoleGrantPermissionResponse](t)(c.RoleGrantPermission(timeoutContext(t), "jobs",
		"job/", "job0", clientv3.PermissionType(clientv3.PermReadWrite)))
	must[*clientv3.AuthUserGrantRoleResponse](t)(c.UserGrantRole(timeoutContext(t), "ann", "jobs"))

	revision := func(c *clientv3.Client) uint64 {
		t.Helper()
		return must[*clientv3.AuthStatusResponse](t)(c.AuthStatus(timeoutContext(t))).AuthRevision
	}
	before := revision(c)
	must[*clientv3.AuthRoleAddResponse](t)(c.RoleAdd(timeoutContext(t), "idle"))
	if after := revision(c); before == 0 || after != before+1 {
		t.Errorf("the auth revision is %d before a new role and %d after it, want a positive revision that rises by 1", before, after)
	}

	login := func(user, password string) *clientv3.Client {
		t.Helper()
		c := must[*clientv3.Client](t)(clientv3.New(clientv3.Config{
			Endpoints: []string{endpoint}, DialTimeout: waitTimeout, Username: user, Password: password, Logger: zap.NewNop(),
		}))
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	early := login("ann", "not yet") // A wrong password does not matter while authentication is disabled.
	must[*clientv3.AuthEnableResponse](t)(login("root", "toor").AuthEnable(timeoutContext(t)))
	refused(rpctypes.ErrAuthFailed, func(ctx context.Context) error {
		_, err := early.Put(ctx, "job/1", "v")
		return err
	})

	ann, admin := login("ann", "pass"), login("root", "toor")
	lease := must[*clientv3.LeaseGrantResponse](t)(ann.Grant(timeoutContext(t), 60)).ID
	refused(rpctypes.ErrUserEmpty, func(ctx context.Context) error {
		_, err := c.Revoke(ctx, lease)
		return err
	})
	refused(rpctypes.ErrUserEmpty, func(ctx context.Context) error {
		_, err := c.TimeToLive(ctx, lease)
		return err
	})
	refused(rpctypes.ErrPermissionDenied, func(ctx context.Context) error {
		_, err := ann.Defragment(ctx, endpoint)
		return err
	})
	member := must[*clientv3.MemberListResponse](t)(ann.MemberList(timeoutContext(t))).Members[0].ID
	refused(rpctypes.ErrPermissionDenied, func(ctx context.Context) error {
		_, err := ann.MemberRemove(ctx, member)
		return err
	})
	refused(rpctypes.ErrPermissionDenied, func(ctx context.Context) error {
		_, err := ann.MoveLeader(ctx, member)
		return err
	})
	must[*clientv3.DefragmentResponse](t)(admin.Defragment(timeoutContext(t), endpoint))
	r := <-ann.Watch(timeoutContext(t), "job/", clientv3.WithFromKey())
	if r.Err() == nil || r.Err().Error() != rpctypes.ErrGRPCPermissionDenied.Error() {
		// Older clients compare the whole error text.
		t.Errorf("a watch of forbidden keys returned %v, want exactly %v", r.Err(), rpctypes.ErrGRPCPermissionDenied)
	}
	must[*clientv3.PutResponse](t)(ann.Put(timeoutContext(t), "job/1", "v"))
	refused(rpctypes.ErrPermissionDenied, func(ctx context.Context) error {
		_, err := ann.Put(ctx, "other", "v")
		return err
	})
	refused(rpctypes.ErrPermissionDenied, func(ctx context.Context) error {
		_, err := ann.UserGet(ctx, "root")
		return err
	})
	if r := must[*clientv3.AuthUserGetResponse](t)(ann.UserGet(timeoutContext(t), "ann")); fmt.Sprint(r.Roles) != "[jobs]" {
		t.Errorf("ann has the roles %q, want only jobs", r.Roles)
	}
	if r := must[*clientv3.AuthRoleGetResponse](t)(ann.RoleGet(timeoutContext(t), "jobs")); len(r.Perm) != 1 {
		t.Errorf("the role jobs has the permissions %v, want 1 permission", r.Perm)
	} else if string(r.Perm[0].Key) != "job/" || string(r.Perm[0].RangeEnd) != "job0" {
		t.Errorf("the permission of the role jobs covers %q to %q, want job/ to job0", r.Perm[0].Key, r.Perm[0].RangeEnd)
	}
	if r := must[*clientv3.AuthUserListResponse](t)(admin.UserList(timeoutContext(t))); fmt.Sprint(r.Users) != "[ann root]" {
		t.Errorf("UserList returned %q, want ann and root", r.Users)
	}
	refused(rpctypes.ErrInvalidAuthMgmt, func(ctx context.Context) error {
		_, err := admin.UserDelete(ctx, "root")
		return err
	})

	// The client logs in again automatically, and the gateway accepts the bare token.
	must[*clientv3.AuthUserChangePasswordResponse](t)(admin.UserChangePassword(timeoutContext(t), "ann", "word"))
	refused(rpctypes.ErrAuthFailed, func(ctx context.Context) error {
		_, err := ann.Put(ctx, "job/1", "v")
		return err
	})
	token := must[*clientv3.AuthenticateResponse](t)(dialEtcd(t, endpoint).Authenticate(timeoutContext(t), "ann", "word")).Token
	q := must[*http.Request](t)(http.NewRequestWithContext(timeoutContext(t), http.MethodPost,
		"http://"+endpoint+"/v3/kv/range", strings.NewReader(`{"key":"am9iLzE="}`)))
	q.Header.Set("Authorization", token)
	answer := must[*http.Response](t)(http.DefaultClient.Do(q))
	defer answer.Body.Close()
	if text := must[[]byte](t)(io.ReadAll(answer.Body)); !strings.Contains(string(text), `"count":"1"`) {
		t.Errorf("a gateway request with a bare token returned status %d and %s, want a count of 1", answer.StatusCode, text)
	}

	must[*clientv3.AuthRoleRevokePermissionResponse](t)(admin.RoleRevokePermission(timeoutContext(t), "jobs", "job/", "job0"))
	refused(rpctypes.ErrPermissionDenied, func(ctx context.Context) error {
		_, err := login("ann", "word").Put(ctx, "job/1", "v")
		return err
	})
	must[*clientv3.AuthRoleDeleteResponse](t)(admin.RoleDelete(timeoutContext(t), "jobs"))
	must[*clientv3.AuthUserDeleteResponse](t)(admin.UserDelete(timeoutContext(t), "ann"))
	must[*clientv3.AuthDisableResponse](t)(admin.AuthDisable(timeoutContext(t)))
	must[*clientv3.PutResponse](t)(c.Put(timeoutContext(t), "other", "v"))
}
