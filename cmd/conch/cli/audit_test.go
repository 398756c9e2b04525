package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/testkit/memcell"
)

func TestAuditOutputMatchesGoldenFileAndFiltersAreSent(t *testing.T) {
	events := []*api.AuditEvent{
		{
			Number:     4,
			Revision:   90,
			TimeUnixMs: millisBeforeNoon(26 * time.Hour),
			Identity:   "team-a/ann",
			Credential: "k5vx7qjc3dzzq2pa",
			Address:    "10.0.0.5:4711",
			Node:       "n1",
			By:         "ann@laptop",
			Action:     "break",
			Kind:       "locks",
			Name:       "db/\x1bprimary",
			Owner:      "team-a/cron",
			Session:    17,
			Token:      91,
			Reason:     "it hangs",
			Outcome:    "done",
		},
		{
			Number:     7,
			Revision:   91,
			TimeUnixMs: millisBeforeNoon(0),
			Address:    "10.0.0.5:4712",
			Node:       "n1",
			By:         "ann@laptop",
			Action:     "end",
			Kind:       "sessions",
			Name:       "18",
			Owner:      "team-a/cron",
			Session:    18,
			Outcome:    "done",
		},
		{
			Number:     8,
			Revision:   92,
			TimeUnixMs: millisBeforeNoon(0),
			Address:    "10.0.0.5:4713",
			Node:       "n2",
			Action:     "delete",
			Kind:       "keys",
			Name:       "under jobs",
			Count:      12,
			Outcome:    "done",
		},
		{
			Number:     9,
			Revision:   92,
			TimeUnixMs: millisBeforeNoon(0),
			Identity:   "admin",
			Node:       "n2",
			Action:     "add",
			Kind:       "cluster",
			Name:       "member n4",
			Outcome:    "begun",
		},
		{
			Number:     10,
			Revision:   92,
			TimeUnixMs: millisBeforeNoon(0),
			Node:       "n2",
			Action:     "reset",
			Kind:       "identities",
			Name:       "credential k5vx7qjc3dzzq2pb",
			Owner:      "admin",
			Outcome:    "done",
		},
	}
	audited := func() *memcell.Node {
		c := clitest.NewCell(t)
		memcell.On(c, func(q *api.AuditRequest) memcell.Fault {
			if len(q.After) > 0 {
				return memcell.Fault{Lose: true} // No further events arrive.
			}
			return memcell.Answer(&api.AuditResponse{Events: events, Next: []byte{1}})
		})
		return c
	}
	c := audited()
	const following = "audit --follow --from-revision 90 -o json"
	checkGolden(t, "audit.txt", formatTranscript("audit", execute(c, "audit"))+
		formatTranscript(following, executeAndFollow(audited(), len(events), strings.Fields(following)...)))
	got := execute(c, "audit", "--name", "db/", "--identity", "team-a/ann", "--since", "24h")
	asked := memcell.Asked[*api.AuditRequest](c)
	q := asked[len(asked)-1]
	if got.err != "" {
		t.Errorf("audit with filters: stderr is %q, want none", got.err)
	}
	if q.Name != "db/" {
		t.Errorf("audit with filters: the request has the name %q, want db/", q.Name)
	}
	if q.Identity != "team-a/ann" {
		t.Errorf("audit with filters: the request has the identity %q, want team-a/ann", q.Identity)
	}
	if q.SinceUnixMs != millisBeforeNoon(24*time.Hour) {
		t.Errorf("audit --since 24h: the request has SinceUnixMs = %d, want %d", q.SinceUnixMs, millisBeforeNoon(24*time.Hour))
	}
	if q.FromRevision != 0 {
		t.Errorf("audit with filters: the request starts at revision %d, want 0", q.FromRevision)
	}
	if q.WaitMs != 0 {
		t.Errorf("audit with filters: the request waits for %d ms, want 0", q.WaitMs)
	}
	if got := execute(c, "audit", "--since", "yesterday"); got.code != 64 {
		t.Errorf("audit --since yesterday: got %v, want exit code 64", got)
	}
	memcell.Fail[*api.AuditRequest](c, memcell.Reject(api.Code_PERMISSION_DENIED, "refused"))
	if got := execute(c, "audit", "-f"); got.code != 1 || got.err != "conch: refused\n" {
		t.Errorf("audit -f without permission: got %v, want exit code 1 and stderr %q", got, "conch: refused\n")
	}
}
