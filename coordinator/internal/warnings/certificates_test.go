package warnings

import (
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/certs"
)

func TestCertificateWarningsNameCertificateThatExpires(t *testing.T) {
	now := time.Date(2030, 1, 10, 0, 0, 0, 0, time.UTC)
	ca := func(days int, forClients bool) []certs.CA {
		v := certs.Validity{Renewal: now.AddDate(0, 0, days-14), Expiry: now.AddDate(0, 0, days)}
		return []certs.CA{{Subject: "CN=a", Validity: v, ForClients: forClients}}
	}
	for _, x := range []struct {
		what, node string
		daysLeft   int
		cas        []certs.CA
		want       string // the kind and text of the first warning, up to its remedy
	}{
		{"valid certificates", "n1", 100, ca(100, true), ""},
		{"a retired CA", "n1", 100, ca(-1, true), `client-ca the client CA "CN=a" of n1 has expired at 2030-01-09T00:00:00Z`},
		{"an expiring certificate", "n1", 1, ca(100, false), "certificate "},
		{"an unrelated CA with the same expiry", "n1", 1, ca(1, true), "certificate "},
		{"the node's CA", "n1", 1, ca(1, false), `certificate the CA "CN=a" of n1 expires soon, at 2030-01-11T00:00:00Z`},
		{"another node's CA", "n2", -1, ca(-1, true), `certificate the CA "CN=a" of n2 has expired at 2030-01-09T00:00:00Z`},
	} {
		node := &api.NodeStatus{Name: x.node, CertificateExpiresUnixMs: uint64(now.AddDate(0, 0, x.daysLeft).UnixMilli())}
		got := ""
		if list := forCertificates(&api.StatusResponse{Node: "n1", Nodes: []*api.NodeStatus{node}}, x.cas, now.UnixMilli()); len(list) > 0 {
			got, _, _ = strings.Cut(list[0].Kind+" "+list[0].Text, ": ")
		}
		if got != x.want {
			t.Errorf("with %s, the first warning is %q, want %q", x.what, got, x.want)
		}
	}
}
