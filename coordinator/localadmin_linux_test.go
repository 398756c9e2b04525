package coordinator

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/testkit/testenv"
)

// firstAdministrator makes cert/first the first administrator.
const firstAdministrator = `{"changes":[{"item":{"grant":{"identity":"cert/first","role":"admin"}}}]}`

// createFirstAdmin tries to create the first administrator over connections that dial makes.
func createFirstAdmin(
	t *testing.T, dial func(ctx context.Context, network, address string) (net.Conn, error), headers ...string,
) (status int, answer string) {
	t.Helper()
	r, err := http.NewRequest(http.MethodPost, "http://node/conch.v1.Conch/ChangeRights", strings.NewReader(firstAdministrator))
	if err != nil {
		t.Fatal(err)
	}
	for _, h := range headers {
		r.Header.Set(h, "203.0.113.9")
	}
	client := &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: waitTimeout}
	resp, err := client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

// TestCreatingFirstAdministratorNeedsDataDirAccess checks that only a user who can read a node's data directory can create the first
// administrator, even if other callers appear to be local.
func TestCreatingFirstAdministratorNeedsDataDirAccess(t *testing.T) {
	for _, alone := range []bool{false, true} {
		t.Run(fmt.Sprintf("AdminBySocket=%v", alone), func(t *testing.T) {
			c := newTestCluster(t, 1, func(cfg *Config) { cfg.AdminBySocket = alone })
			atNewestLevel(t, c.nodes[0])
			port := func(ctx context.Context, _, _ string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "tcp", c.addressOf(0))
			}
			refused := func(t *testing.T, what, why string, status int, answer string) {
				t.Helper()
				if status != http.StatusForbidden || !strings.Contains(answer, why) {
					t.Errorf("%s: creating the first administrator got %d %s, want 403 with %q", what, status, answer, why)
				}
			}
			for _, header := range []string{
				"X-Forwarded-For", "Forwarded", "Via", "X-Real-IP", "X-Forwarded-Proto", "X-Envoy-External-Address", "CF-Connecting-IP",
			} {
				status, answer := createFirstAdmin(t, port, header)
				refused(t, header, "proxy", status, answer)
			}
			if alone {
				status, answer := createFirstAdmin(t, port)
				refused(t, "the client port", "socket", status, answer)
			}
			if !alone {
				t.Run("another user", func(t *testing.T) {
					testenv.RequireRoot(t, "it opens a socket as another user")
					status, answer := createFirstAdmin(t, func(ctx context.Context, network, address string) (net.Conn, error) {
						runtime.LockOSThread()
						defer runtime.UnlockOSThread()
						defer func() { _ = syscall.Setfsuid(0) }()
						_ = syscall.Setfsuid(65534) // the sockets of this thread belong to another user
						return port(ctx, network, address)
					})
					refused(t, "another user", "uid 65534", status, answer)
				})
			}
			if c.nodes[0].defaultCell.auth.Table().Administers("cert/first") {
				t.Fatal("cert/first is an administrator after requests that must be rejected, want no administrator yet")
			}
			dial := port
			if alone {
				dial = func(ctx context.Context, _, _ string) (net.Conn, error) {
					return DialSocket(ctx, filepath.Join(c.dir, "n1"))
				}
			}
			if status, answer := createFirstAdmin(t, dial); status != http.StatusOK {
				t.Errorf("creating the first administrator as the directory's owner got %d %s, want status 200", status, answer)
			}
			eventually(t, "the first administrator", func() bool { return c.nodes[0].defaultCell.auth.Table().Administers("cert/first") })
			if mode := c.nodes[0].defaultCell.auth.Table().Mode(); mode != rbac.Off {
				t.Errorf("the access control mode is %v, want it to stay off", mode)
			}
		})
	}
}
