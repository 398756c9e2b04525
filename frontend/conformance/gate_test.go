package conformance

import (
	"errors"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/frontend/frontendtest"
	"github.com/conch-lock/conch/testkit/inproc"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/testnet"
)

// The cluster has an open node, through which the test changes the mode, and a node that shuts out other machines.
func TestOtherMachinesAreServedOnlyWhileAuthenticationIsEnforced(t *testing.T) {
	eachProtocol(t, func(t *testing.T, p protocol) {
		configs := inproc.Configs(t, 2, p.frontend)
		port := &testnet.RemoteListener{Listener: testnet.Listen(t, "127.0.0.1:0")}
		port.Remote.Store(true)
		configs[1].ClientListener, configs[1].Exposure, configs[1].Reachable = port, coordinator.ExposureOwnMachine, true
		gated := inproc.Run(t, configs[1])
		open := frontendtest.ClusterOf(t, configs[:1])[0]
		expectShutOut := func(c client, name string) {
			t.Helper()
			writeErr := c.write(name)
			_, lockErr := c.lock(name, false)
			stored := hasName(frontendtest.Request[*api.RangeResponse](open, allKeys(api.Space_KEYS)), name)
			if writeErr == nil || stored {
				t.Errorf("%s: another machine's write returned %v, want an error and no effect", name, writeErr)
			}
			if lockErr == nil || p.isHeld(open, name) {
				t.Errorf("%s: another machine's lock returned %v, want an error and no effect", name, lockErr)
			}
		}

		early, _ := p.openClient(t, gated.ClientAddress())
		if early.connect() == nil { // a ZooKeeper client does not get past its handshake
			expectShutOut(early, "before")
		}

		open.EnableAuth()
		open.Grant("alice", "admin", "")
		poll.Eventually(t, "the gated node to be ready", func() bool { return gated.CheckReady(t.Context()) == nil })
		remote, _ := p.connectClient(t, gated.ClientAddress())
		requireNoError(t, "login", remote.login("alice", frontendtest.Password))
		requireNoError(t, "write", remote.write("enforced"))

		dryRun := &api.RightsChange{Item: &api.RightsItem{Item: &api.RightsItem_Mode{Mode: api.RightsMode_RIGHTS_TRIAL}}}
		frontendtest.Request[*api.ChangeRightsResponse](open, &api.ChangeRightsRequest{Changes: []*api.RightsChange{dryRun}})
		if err := gated.CheckReady(t.Context()); err == nil {
			t.Error("the gated node is ready in dry-run mode, want it not ready")
		}
		expectShutOut(remote, "afterwards")

		port.Remote.Store(false)
		own, _ := p.connectClient(t, gated.ClientAddress())
		requireNoError(t, "a client on the node's machine", errors.Join(own.login("alice", frontendtest.Password), own.write("own")))
	})
}
