package etcd

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// TestEtcdClientLogsInWithAccessTokenAsPassword checks that an etcd client can log in with an access token as its password, and is
// authorized like any other client.
func TestEtcdClientLogsInWithAccessTokenAsPassword(t *testing.T) {
	endpoint := startOwnCluster(t, 1).Endpoints()[0]
	if r := must[*clientv3.AuthStatusResponse](t)(dialEtcd(t, endpoint).AuthStatus(timeoutContext(t))); r.Enabled {
		t.Error("AuthStatus reports that authentication is enabled in a new cluster, want disabled")
	}
	file := filepath.Join(t.TempDir(), "admin.token")
	out, err := exec.CommandContext(timeoutContext(t), must[string](t)(binary()), "auth", "enable", "--now",
		"--out", file, "--endpoints", endpoint).CombinedOutput()
	if err != nil {
		t.Fatalf("conch auth enable failed: %v: %s", err, out)
	}
	token := strings.TrimSpace(string(must[[]byte](t)(os.ReadFile(file))))
	login := func(password string) (*clientv3.Client, error) {
		return clientv3.New(clientv3.Config{
			Endpoints:   []string{endpoint},
			DialTimeout: waitTimeout,
			Username:    "admin",
			Password:    password,
			Logger:      zap.NewNop(),
		})
	}
	stranger := dialEtcd(t, endpoint)
	if _, err := stranger.Put(timeoutContext(t), "k", "v"); !errors.Is(err, rpctypes.ErrUserEmpty) {
		t.Errorf("Put without a login returned %v, want %v", err, rpctypes.ErrUserEmpty)
	}
	if r := <-stranger.Watch(timeoutContext(t), "k"); r.Err() == nil || !strings.Contains(r.Err().Error(), "user name is empty") {
		t.Errorf("Watch without a login returned %v, want an error with %q", r.Err(), "user name is empty")
	}
	if r := must[*clientv3.AuthStatusResponse](t)(stranger.AuthStatus(timeoutContext(t))); !r.Enabled {
		t.Error("AuthStatus reports that authentication is disabled after conch auth enable, want enabled")
	}
	if _, err := login("secret"); !errors.Is(err, rpctypes.ErrAuthFailed) {
		t.Errorf("a login with a wrong password returned %v, want %v", err, rpctypes.ErrAuthFailed)
	}
	admin := must[*clientv3.Client](t)(login(token))
	defer func() { _ = admin.Close() }()
	must[*clientv3.PutResponse](t)(admin.Put(timeoutContext(t), "k", "v"))
	if e := nextEvents(t, admin.Watch(timeoutContext(t), "k", clientv3.WithRev(2)), 1)[0]; string(e.Kv.Value) != "v" {
		t.Errorf("the administrator's watch delivered the value %q, want %q", e.Kv.Value, "v")
	}
}
