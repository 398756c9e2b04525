package cli

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
)

func TestAuditReports(t *testing.T) {
	c := &fakeCell{events: []sdk.AuditEvent{
		{
			Number: 4, Revision: 90, Time: noon.Add(-26 * time.Hour), Identity: "team-a/ann", Credential: "k5vx7qjc3dzzq2pa", Address: "10.0.0.5:4711", Node: "n1", By: "ann@laptop",
			Action: "break", Kind: "locks", Name: "db/\x1bprimary", Owner: "team-a/cron", Session: 17, Token: 91, Reason: "it hangs", Outcome: "done",
		},
		{Number: 7, Revision: 91, Time: noon, Address: "10.0.0.5:4712", Node: "n1", By: "ann@laptop", Action: "end", Kind: "sessions", Name: "18", Owner: "team-a/cron", Session: 18, Outcome: "done"},
		{Number: 8, Revision: 92, Time: noon, Address: "10.0.0.5:4713", Node: "n2", Action: "delete", Kind: "keys", Name: "under jobs", Count: 12, Outcome: "done"},
		{Number: 9, Revision: 92, Time: noon, Identity: "admin", Node: "n2", Action: "add", Kind: "cluster", Name: "member n4", Outcome: "begun"},
		{Number: 10, Revision: 92, Time: noon, Node: "n2", Action: "reset", Kind: "identities", Name: "credential k5vx7qjc3dzzq2pb", Owner: "admin", Outcome: "done"},
	}}
	var script strings.Builder
	for _, words := range []string{"audit", "audit --follow --from-revision 90 -o json"} {
		got := execute(c, strings.Fields(words)...)
		script.WriteString("$ conch " + words + "\n" + got.out + got.err + "\n")
	}
	golden(t, "audit.txt", script.String())
	got := execute(c, "audit", "--name", "db/", "--identity", "team-a/ann", "--since", "24h")
	if want := (sdk.AuditQuery{Name: "db/", Identity: "team-a/ann", Since: noon.Add(-24 * time.Hour)}); got.err != "" || c.picked != want {
		t.Errorf("%+v, want %+v: %s", c.picked, want, got.err)
	}
	if got := execute(c, "audit", "--since", "yesterday"); got.code != 64 {
		t.Errorf("exit status %d: %s", got.code, got.err)
	}
	c.events, c.err = nil, errors.New("refused")
	if got := execute(c, "audit", "-f"); got.code != 1 || got.err != "conch: refused\n" {
		t.Errorf("exit status %d, %q", got.code, got.err)
	}
}
