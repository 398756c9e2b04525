//go:build unix

package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
)

// startSecureCluster starts a prepared cluster with TLS and authentication, by the commands of docs/security.md. It returns the variables
// of an application with the roles client and operator. The cluster's own clients use the administrator's access token.
func startSecureCluster(t *testing.T, c *cluster.Cluster) (applicationEnv []string) {
	ctx, dir := timeoutContext(t, time.Minute), t.TempDir()
	ca, admin, application := filepath.Join(dir, "nodes-ca.pem"), filepath.Join(dir, "admin.token"), filepath.Join(dir, "myapp.token")
	create := []string{"certs", "create", "--dir", dir}
	for _, n := range c.Nodes() {
		create = append(create, "--node", n.Name+"=127.0.0.1")
		file := filepath.Join(dir, n.Name)
		n.Env = append(n.Env, "CONCH_CERT="+file+".pem", "CONCH_KEY="+file+".key", "CONCH_CACERT="+ca)
	}
	must(t, runConch(ctx, "", nil, create...).err())
	secure, err := trustCAFile(ca)
	must(t, err)
	c.UseCredentials(secure, "")
	startAll(t, c)

	env := []string{
		"CONCH_ENDPOINTS=" + strings.Join(c.Endpoints(), ","), "CONCH_CACERT=" + ca, "CONCH_TIMEOUT=" + testenv.Timeout.String(),
	}
	administer := func(args ...string) { // A busy machine can depose the leader during a command.
		waitForSuccess(t, fmt.Sprint("conch ", args), func() error { return runConch(ctx, "", env, args...).err() })
	}
	administer("auth", "enable", "--now", "--data-dir", c.Nodes()[0].Data, "--out", admin)
	env = append(env, "CONCH_CREDENTIAL_FILE="+admin)
	administer("auth", "credential", "create", "myapp", "--out", application)
	administer("auth", "grant", "add", "client", "myapp")
	administer("auth", "grant", "add", "operator", "myapp") // Resizing a semaphore needs the permission to break locks.
	c.UseCredentials(secure, admin)
	return []string{"CONCH_CACERT=" + ca, "CONCH_CREDENTIAL_FILE=" + application}
}
