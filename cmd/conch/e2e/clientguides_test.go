//go:build linux

package e2e

import (
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/internal/testing/docexamples"
	"github.com/conch-lock/conch/internal/testing/tier"
)

// secureNodeSetup starts a node with TLS and authentication, and creates the files that the clients' guides name.
const secureNodeSetup = `conch certs create --dir . --node n1=127.0.0.2
touch secure.out
conch serve --data-dir secure --listen-client 127.0.0.2:7654 --listen-peer 127.0.0.2:7754 \
  --cert n1.pem --key n1.key --cacert nodes-ca.pem >secure.out &
until grep -q ready secure.out; do sleep 0.02; done
secure="conch --endpoints 127.0.0.2:7654 --cacert nodes-ca.pem"
$secure auth enable --data-dir secure --out admin.token
$secure --credential-file admin.token auth credential create myapp --out conch.token
$secure --credential-file admin.token auth grant add client myapp
`

// TestClientGuidesWithTLS sets the variables that each guide gives for a production cluster, and runs the guide's first programs again.
func TestClientGuidesWithTLS(t *testing.T) {
	tier.Require(t, tier.CI, "runs the first examples of the clients a second time")
	t.Parallel()
	localize := strings.NewReplacer("10.0.0.1:7654,10.0.0.2:7654,10.0.0.3:7654", "127.0.0.3:7654,127.0.0.2:7654", "/etc/myapp", "$PWD")
	var pages []docexamples.Page
	for name, last := range map[string]string{"docs/go-client.md": "package main", "clients/README.md": "watchLeader"} {
		page := markdownPage(t, name)
		variables := page.Examples[exampleIndex(t, page, "export CONCH_CACERT")].Text
		setup := docexamples.Example{Language: "sh", Text: secureNodeSetup + localize.Replace(variables)}
		// The secure node must have granted the lock, although a node without TLS is running too.
		check := docexamples.Example{Language: "sh", Text: "conch locks history backup -o json\n", Prints: []string{`…"ended":…`}}
		page.Examples = slices.Concat([]docexamples.Example{setup}, page.Examples[:exampleIndex(t, page, last)+1],
			[]docexamples.Example{check})
		pages = append(pages, page)
	}
	runDocExamples(t, repository, pages)
}
