package server

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/host"
)

func TestPlaintextFlagsAreRejectedWithoutTLSOrPrerequisiteFlag(t *testing.T) {
	set := &certificates.Set{}
	all := config.Serve{AcceptPlainClients: true, AcceptPlainPeers: true, DialPlainPeers: true}
	err := checkPlainFlags(all, host.TLS{Client: set, Peer: set})
	if err != nil {
		t.Fatalf("checkPlainFlags rejects all flags with TLS on both ports: %v", err)
	}
	for want, err := range map[string]error{
		"--accept-plain-clients requires TLS on the client port": checkPlainFlags(all, host.TLS{Peer: set}),
		"--accept-plain-peers requires TLS on the peer port":     checkPlainFlags(all, host.TLS{Client: set}),
		"--dial-plain-peers requires --accept-plain-peers":       checkPlainFlags(config.Serve{DialPlainPeers: true}, host.TLS{Peer: set}),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("checkPlainFlags returned %v, want %q in the error", err, want)
		}
	}
}
