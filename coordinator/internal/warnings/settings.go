package warnings

import (
	"fmt"
	"strings"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/internal/health"
	"github.com/conch-lock/conch/internal/shellcmd"
)

// This file has the warnings about unsafe settings. They do not make a cluster unhealthy, because the health check must pass
// after an upgrade, and during the restarts that change the settings.

// maxPlainIdle is how long a port may accept plain connections without a warning after the cluster's last one.
const maxPlainIdle = time.Hour

// forPlainText returns a warning for each flag that still allows plain connections although no healthy node has had one for
// maxPlainIdle. One node's idle port proves nothing, because the plain clients of another node may fail over to it. For the same
// reason, only the default cell has these warnings: it knows all nodes.
func forPlainText(s *api.StatusResponse) (list []Warning) {
	if s.GetCell() != health.DefaultCell {
		return nil
	}
	for _, port := range []struct {
		flag       string
		condition  string // what the operator must know before removing the flag
		accepts    func(*api.PlainText) bool
		idleMillis func(*api.PlainText) uint64
	}{
		{
			"--accept-plain-clients", " once your rarest job has run with TLS",
			(*api.PlainText).GetAcceptsClients, (*api.PlainText).GetClientsIdleMs,
		},
		{"--accept-plain-peers", "", (*api.PlainText).GetAcceptsPeers, (*api.PlainText).GetPeersIdleMs},
	} {
		var nodes []string
		isInUse := false
		for _, n := range nodesByName(s) {
			if plain := n.GetPlainText(); n.GetHealthy() && port.accepts(plain) {
				nodes = append(nodes, n.GetName())
				isInUse = isInUse || port.idleMillis(plain) < uint64(maxPlainIdle.Milliseconds())
			}
		}
		if len(nodes) > 0 && !isInUse {
			list = append(list, Warning{Kind: "plaintext", Name: port.flag, Text: fmt.Sprintf(
				"%s is still set on %s, but nothing has connected without TLS for over an hour: to require TLS, restart without this flag%s",
				port.flag, strings.Join(nodes, ", "), port.condition)})
		}
	}
	return list
}

// ForJobQuotas returns a warning for each of a cell's quotas that limits the keys under a path, but not the records of the jobs
// under that path. After MaxPerKind warnings, one more warning counts the remaining quotas.
func ForJobQuotas(cell string, t *rbac.Table) (list []Warning) {
	if !t.Limits() {
		return nil
	}
	omitted := 0
	t.Each(rbac.KeyQuota, "", func(_ string, x rbac.Item) bool {
		q := x.(*rbac.Quota)
		records, needsQuota := rbac.JobQuotaPath(q.Of)
		switch {
		case !needsQuota || !limitsKeys(q) || areRecordsLimited(t, records):
		case len(list) == MaxPerKind:
			omitted++
		default:
			list = append(list, Warning{Kind: "job-quota", Name: q.Of, Text: fmt.Sprintf(
				"the quota of %s does not limit the job records under %s: to limit them, set it again with %s",
				quoteIfNeeded(q.Of), quoteIfNeeded(records), setQuotaCommand(cell, q))})
		}
		return true
	})
	if omitted > 0 {
		text := fmt.Sprintf("more quotas do not limit their job records (%d): see conch auth quota ls", omitted)
		list = append(list, Warning{Kind: "job-quota", Text: text})
	}
	return list
}

// areRecordsLimited reports whether a path of job records, or a path above it, has key limits. A quota on all job records does not
// count, because one team could exhaust it for the others.
func areRecordsLimited(t *rbac.Table, records string) bool {
	for path := records; len(path) > len(rbac.Runs); path = rbac.Wider(path) {
		if limitsKeys(t.Quota(path)) {
			return true
		}
	}
	return false
}

func limitsKeys(q *rbac.Quota) bool {
	return q != nil && (q.Limits[rbac.StoredKeys] > 0 || q.Limits[rbac.KeyBytes] > 0)
}

// setQuotaCommand returns the command that sets a quota again. It repeats every limit, because the command replaces them all.
// It names the cell, because in another cell it would replace that cell's quota.
func setQuotaCommand(cell string, q *rbac.Quota) string {
	flags := ""
	for r, limit := range q.Limits {
		if limit > 0 {
			flags += fmt.Sprintf(" --%s=%d", strings.ReplaceAll(rbac.Resource(r).Label(), "_", "-"), limit)
		}
	}
	return shellcmd.Format("conch --cell=%s auth quota set %s"+flags, cell, q.Of)
}
