//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// documentedPeerFlags returns the flags of each rolling restart in "Move to a cluster secret".
func documentedPeerFlags(t *testing.T) (restarts [][]string) {
	page, err := os.ReadFile(filepath.Join(repository, "docs", "certificates.md"))
	must(t, err)
	for _, row := range regexp.MustCompile("(?m)^\\| \\d \\| (?:`([^`]*)`|none) \\|").FindAllStringSubmatch(string(page), -1) {
		restarts = append(restarts, strings.Fields(row[1]))
	}
	if len(restarts) != 3 {
		t.Fatalf("docs/certificates.md lists %d rolling restarts for the move to a secret, want 3", len(restarts))
	}
	return restarts
}

// variableValue returns the value of a variable in a list of assignments.
func variableValue(env []string, name string) string {
	i := slices.IndexFunc(env, func(assignment string) bool { return strings.HasPrefix(assignment, name+"=") })
	return env[i][len(name)+1:]
}

func TestClusterMovesFromOwnCertificatesToSecretWithoutLosingLock(t *testing.T) {
	tier.Require(t, tier.CI, "restarts every node three times")
	t.Parallel()
	r := secretRotation{t, prepareCluster(t)}
	startSecureCluster(t, r.cluster)
	client, err := r.cluster.Dial(t.Context(), sdk.Config{DialTimeout: testenv.Timeout})
	must(t, err)
	defer client.Close()
	session, err := client.NewSession(t.Context(), sdk.WithTTL(testenv.Timeout))
	must(t, err)
	lock, err := session.Lock(t.Context(), "job")
	must(t, err)

	secret, original := certificates.NewSecret(), map[*cluster.Node][]string{}
	for _, n := range r.cluster.Nodes() {
		original[n] = n.Env
	}
	for _, flags := range documentedPeerFlags(t) {
		r.restartAllWith(func(n *cluster.Node) []string {
			env := append(slices.Clone(original[n]), "CONCH_SECRET="+secret)
			for _, flag := range flags {
				file := strings.ToUpper(strings.TrimPrefix(flag, "--peer-"))
				env = append(env, "CONCH_PEER_"+file+"="+variableValue(original[n], "CONCH_"+file))
			}
			return env
		})
	}
	must(t, lock.Context().Err())
	must(t, lock.Unlock(t.Context()))
}
