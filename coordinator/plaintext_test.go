package coordinator

import (
	"crypto/tls"
	"testing"
	"time"

	"storj.io/drpc/drpcconn"
	"storj.io/drpc/drpcmigrate"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/testnet"
)

// TestNodeWarnsIfPlaintextIsAllowedButUnused checks that a node that has had no plain client for an hour warns without becoming
// unhealthy, and that a plain client ends the warning.
func TestNodeWarnsIfPlaintextIsAllowedButUnused(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		certificate, authorities := newTestCertificate(t)
		node := newMemNode(t, func(cfg *Config) {
			cfg.ClientTLS = staticTLS(&tls.Config{Certificates: []tls.Certificate{certificate}})
			cfg.AcceptPlainClients, cfg.initialUptime = true, time.Hour
		})
		secured := tls.Client(node.dialRaw(), &tls.Config{RootCAs: authorities, ServerName: "127.0.0.1"})
		conn := drpcconn.New(drpcmigrate.NewHeaderConn(secured, drpcmigrate.DRPCHeader))
		t.Cleanup(func() { _ = conn.Close() })
		client := sendHello(t, conn)
		status := func() *api.StatusResponse {
			return client.callAndWait(&api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{Look: true}}}).GetStatus()
		}
		idle := status()
		if list := idle.GetConfigWarnings(); len(list) != 1 || list[0].GetName() != "--accept-plain-clients" {
			t.Errorf("without plain clients: got the warnings %v, want one about --accept-plain-clients", list)
		}
		if list := idle.GetLooks(); len(list) > 0 {
			t.Errorf("without plaintext clients, the status has the health warnings %v, want none", list)
		}
		node.connectClient()
		eventually(t, "the end of the warning", func() bool { return len(status().GetConfigWarnings()) == 0 })
	})
}
