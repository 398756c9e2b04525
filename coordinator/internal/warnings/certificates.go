package warnings

import (
	"fmt"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/certs"
)

// forCertificates returns the warnings about the certificates of all nodes, and about the client CAs of the responding node.
//
// A node reports only when its chain expires. The nodes of a cluster share their CAs, so a warning names the responding node's CA
// that expires at that time, if there is one. Renewing the node's certificate would not help then.
func forCertificates(s *api.StatusResponse, cas []certs.CA, nowMillis int64) (list []Warning) {
	for _, n := range nodesByName(s) {
		if !CertificateExpiresSoon(n, nowMillis) {
			continue
		}
		w := Warning{Kind: "certificate", Name: n.GetName(), Expiry: int64(n.GetCertificateExpiresUnixMs())}
		explains := func(ca certs.CA) bool {
			isUnrelated := ca.ForClients && n.GetName() == s.GetNode() // The responding node knows its own chain.
			return ca.Expiry.UnixMilli() == w.Expiry && !isUnrelated
		}
		if i := slices.IndexFunc(cas, explains); i >= 0 {
			w.Text = describeCA("CA", cas[i], w.Name, nowMillis) + ": " + certs.NodeCARemedy
		}
		list = appendOnce(list, w)
	}
	limit := len(list) + MaxPerKind
	for _, ca := range cas {
		if ca.ForClients && nowMillis >= ca.Renewal.UnixMilli() && len(list) < limit {
			list = appendOnce(list, Warning{
				Kind: "client-ca", Name: ca.Subject, Expiry: ca.Expiry.UnixMilli(),
				Text: describeCA("client CA", ca, s.GetNode(), nowMillis) + ": " + certs.ClientCARemedy,
			})
		}
	}
	return list
}

func describeCA(kind string, ca certs.CA, node string, nowMillis int64) string {
	state := "expires soon, at"
	if ca.Expiry.UnixMilli() <= nowMillis {
		state = "has expired at"
	}
	return fmt.Sprintf("the %s %.100q of %s %s %s", kind, ca.Subject, node, state, ca.Expiry.UTC().Format(time.RFC3339))
}
