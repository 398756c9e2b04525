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

// TestRights checks that an etcd client can log in with an access token as its password, and is authorized like any other client.
func TestRights(t *testing.T) {
	endpoint := startOwnCluster(t, 1).Endpoints()[0]
	if r := must[*clientv3.AuthStatusResponse](t)(dialEtcd(t, endpoint).AuthStatus(timeoutContext(t))); r.Enabled {
		t.Error("rights are on at first")
	}
	file := filepath.Join(t.TempDir(), "admin.token")
	out, err := exec.CommandContext(timeoutContext(t), must[string](t)(binary()), "auth", "enable", "--now",
		"--out", file, "--endpoints", endpoint).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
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
		t.Errorf("a stranger writes: %v", err)
	}
	if r := <-stranger.Watch(timeoutContext(t), "k"); r.Err() == nil || !strings.Contains(r.Err().Error(), "user name is empty") {
		t.Errorf("a stranger watches: %v", r.Err())
	}
	if r := must[*clientv3.AuthStatusResponse](t)(stranger.AuthStatus(timeoutContext(t))); !r.Enabled {
		t.Error("rights are off")
	}
	if _, err := login("secret"); !errors.Is(err, rpctypes.ErrAuthFailed) {
		t.Errorf("a wrong password: %v", err)
	}
	admin := must[*clientv3.Client](t)(login(token))
	defer func() { _ = admin.Close() }()
	must[*clientv3.PutResponse](t)(admin.Put(timeoutContext(t), "k", "v"))
	if e := nextEvents(t, admin.Watch(timeoutContext(t), "k", clientv3.WithRev(2)), 1)[0]; string(e.Kv.Value) != "v" {
		t.Errorf("event: %v", e)
	}
}
