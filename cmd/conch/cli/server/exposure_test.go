package server

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/cmd/conch/host"
	"github.com/conch-lock/conch/coordinator"
)

func TestNodeBeyondLoopbackNeedsTLSOrInsecureFlag(t *testing.T) {
	const own, all, other = "127.0.0.1:1", ":1", "192.0.2.1:1"
	set := &certificates.Set{}
	both := host.TLS{Client: set, Peer: set}
	for _, c := range []struct {
		client, peer string
		tls          host.TLS
		plainPeers   bool
		wantError    string
	}{
		{own, "[::1]:1", host.TLS{}, false, ""},
		{all, other, both, false, ""},
		{all, own, host.TLS{}, false, "the client port :1"},
		{other, other, host.TLS{Peer: set}, false, "the client port"},
		{own, other, host.TLS{Client: set}, false, "the peer port"},
		{own, all, both, true, "lets any machine join"},
	} {
		spec := host.Spec{ListenClient: c.client, ListenPeer: c.peer, AcceptPlainPeers: c.plainPeers, TLS: c.tls}
		err := decideExposure(&spec, false, false)
		if (err != nil) != (c.wantError != "") || !strings.Contains(fmt.Sprint(err), c.wantError) {
			t.Errorf("the node %+v gets the error %v, want %q", c, err, c.wantError)
		}
		if spec.Exposure == coordinator.ExposureOpen || spec.Reachable != (c.client != own) {
			t.Errorf("the node %+v has the exposure %d and is reachable: %t", c, spec.Exposure, spec.Reachable)
		}
		if err := decideExposure(&spec, true, false); err != nil || spec.Exposure != coordinator.ExposureOpen {
			t.Errorf("with --insecure, the node %+v has the exposure %d and the error %v, want an open node", c, spec.Exposure, err)
		}
	}
}
