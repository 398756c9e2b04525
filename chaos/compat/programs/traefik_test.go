package programs

import (
	"fmt"
	"os/exec"
	"testing"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestTraefikFollowsRouteChangeAfterConchLeaderIsKilled(t *testing.T) {
	tier.Require(t, tier.Compat, "runs Traefik through a failover")
	programs.Require(t, "traefik")
	c := startConch(t)
	c.put(t, "traefik/http/routers/demo/service", "ping@internal")
	c.put(t, "traefik/http/routers/demo/rule", "Path(`/before`)")

	ports, err := cluster.FreePorts(1)
	check(t, err)
	address := fmt.Sprint("127.0.0.1:", ports[0])
	cmd := exec.Command("traefik", "--global.checkNewVersion=false", "--global.sendAnonymousUsage=false",
		"--entryPoints.web.address="+address, "--ping.entryPoint=web", "--ping.manualRouting=true",
		"--providers.etcd.endpoints="+c.balancer) // The balancer puts Traefik's watch on the leader.
	cmd.Dir, cmd.SysProcAttr = t.TempDir(), cluster.ProcessAttributes()
	traefik := startServer(t, cmd, "http://"+address)
	poll.Eventually(t, "Traefik to serve the first route", func() bool { return traefik.passesCheck("/before") })

	check(t, c.leader.Kill())
	c.put(t, "traefik/http/routers/demo/rule", "Path(`/after`)")
	poll.Eventually(t, "Traefik to serve the changed route", func() bool { return traefik.passesCheck("/after") })
	if traefik.passesCheck("/before") {
		t.Error("Traefik still serves /before after the route changed, want only /after")
	}
}
