package programs

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestCoreDNSServesChangedRecordAfterConchLeaderIsKilled(t *testing.T) {
	tier.Require(t, tier.Compat, "runs CoreDNS through a failover")
	programs.Require(t, "coredns")
	c := startConch(t)
	ports, err := cluster.FreePorts(1)
	check(t, err)
	cmd := exec.Command("coredns", "-conf", "Corefile")
	cmd.Dir, cmd.SysProcAttr = t.TempDir(), cluster.ProcessAttributes()
	check(t, os.WriteFile(filepath.Join(cmd.Dir, "Corefile"), fmt.Appendf(nil, `
conch.test:%d {
	bind 127.0.0.1
	errors
	etcd {
		endpoint http://%s
	}
}
`, ports[0], strings.Join(c.Endpoints(), " http://")), 0o600))
	address := fmt.Sprint("127.0.0.1:", ports[0])
	startServer(t, cmd, "dns://"+address)
	resolver := &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}}
	publishAndResolve := func(ip string) {
		t.Helper()
		c.put(t, "/skydns/test/conch/db", `{"host":"`+ip+`"}`)
		var got []string
		poll.Eventually(t, "CoreDNS to resolve db.conch.test", func() bool {
			got, err = resolver.LookupHost(t.Context(), "db.conch.test.")
			return err == nil
		})
		if !slices.Equal(got, []string{ip}) {
			t.Fatalf("db.conch.test resolves to %v, want %s", got, ip)
		}
	}

	publishAndResolve("192.0.2.1")
	check(t, c.leader.Kill())
	publishAndResolve("192.0.2.2")
}
