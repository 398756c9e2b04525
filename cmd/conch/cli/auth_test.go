package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// withRights is a cell whose rights are on.
func withRights() *fakeCell {
	later := noon.Add(48 * time.Hour)
	return &fakeCell{
		identity: sdk.Identity{
			Name: "team-a/cron", Credential: "k5vx7qjc3dzzq2pa", Expires: &later, Mode: sdk.RightsTrial,
			Rules: []string{"acquire locks under team-a", "read,write keys everything"},
		},
		roles: []sdk.Role{
			{Name: "reader", Rules: []string{"observe locks everything", "read keys everything"}, BuiltIn: true},
			{Name: "deploys", Rules: []string{"acquire locks under deploy"}},
		},
		grants:     []sdk.RoleGrant{{Identity: "ci/", Role: "deploys"}, {Identity: "team-a/cron", Role: "client", Names: "under team-a"}},
		passwords:  []string{"ann", "patroni"},
		issuers:    []sdk.Issuer{{Name: "k8s", URL: "https://kubernetes.default.svc", Audience: "conch", Keys: "{}"}, {Name: "ci", URL: "https://ci.example", Audience: "conch", Claim: "sub"}},
		identities: []sdk.IdentityRecord{{Name: "cert/old", Blocked: true}, {Name: "ci/x"}},
		credentials: []sdk.Credential{
			{ID: "aaaaaaaaaaaaaaaa", Identity: "admin", Created: noon.Add(-time.Hour)},
			{ID: "k5vx7qjc3dzzq2pa", Identity: "team-a/cron", Created: noon.Add(-time.Hour), Expires: &later, LastUsed: &noon, LastAddress: "10.0.0.5"},
			{ID: "zzzzzzzzzzzzzzzz", Identity: "team-a/cron", Created: noon.Add(-time.Hour), Expired: true},
		},
		revocations: []sdk.Revocation{{Identity: "k8s/", Before: noon}},
		quotas: []sdk.Quota{
			{Identity: "/", Limits: sdk.Amounts{RequestsPerSecond: 5000}, Used: sdk.Amounts{Sessions: 120, Locks: 7}},
			{Identity: "team-a/", Limits: sdk.Amounts{Sessions: 100, Locks: 1000, KeyBytes: 64 << 20}, Used: sdk.Amounts{Sessions: 100, Locks: 7, KeyBytes: 5000}},
		},
		status: sdk.Status{Nodes: []sdk.NodeStatus{{Name: "n1", Endpoint: "127.0.0.1:7654"}}, Quotas: []sdk.Quota{
			{Identity: "team-a/", Limits: sdk.Amounts{Sessions: 100, Locks: 1000, KeyBytes: 64 << 20}, Used: sdk.Amounts{Sessions: 100, Locks: 7, KeyBytes: 63 << 20}},
			{Identity: "x", Limits: sdk.Amounts{Waiting: 100}, Used: sdk.Amounts{Waiting: 90}},
		}},
		refused: sdk.RefusalReport{Node: "n1", Since: noon.Add(-time.Hour), Refusals: []sdk.Refusals{
			{Identity: "team-a/cron", Rule: "acquire locks under team-b", Reason: "team-a/cron may not acquire locks exactly team-b/x", Count: 3, Last: noon.Add(-time.Minute)},
			{Identity: "anonymous", Rule: "observe cluster", Reason: "anonymous may not observe cluster", Count: 1, Last: noon.Add(-time.Minute), Address: "10.0.0.5"},
			{Identity: "team-a/cron", Rule: "read keys exactly k", Reason: "team-a/cron may not read keys exactly k", Count: 1, Last: noon.Add(-time.Hour)},
		}},
	}
}

func TestAuthReports(t *testing.T) {
	var script strings.Builder
	for _, c := range []string{
		"auth status", "auth status -o json", "auth whoami", "auth whoami -o json", "auth role ls", "auth role ls -o json",
		"auth role rm deploys", "auth grant ls", "auth grant ls -o json", "auth grant add client team-a/cron --under team-a",
		"auth grant add client team-a/cron --exactly x -o json", "auth grant add client team-a/crn", "auth grant add client team-a/", "auth grant add client k8s/x/y", "auth grant rm client team-a/cron", "auth grant add client x --under a --exactly b",
		"auth grant add operator team-a/ann --lifetime 8h", "auth grant add operator team-a/ann --lifetime -8h",
		"auth identity ls", "auth identity ls -o json", "auth identity block ci/x", "auth identity block team-a/crn", "auth grant add client team-a", "auth identity unblock ci/x", "auth identity rm ci/x",
		"auth credential ls", "auth credential ls -o json", "auth credential revoke k5vx7qjc3dzzq2pa", "auth credential create x --lifetime -1h",
		"auth revocation ls", "auth revocation ls -o json", "auth revocation add k8s/", "auth revocation add k8s/ --before 2025-05-01T08:30:00Z",
		"auth revocation add k8s/ --before 2025-05-01T08:30:00Z -o json", "auth revocation add k8s/ --before noon", "auth revocation add team-a/crn", "auth revocation rm k8s/",
		"auth password ls", "auth password ls -o json", "auth password rm ann",
		"auth quota ls", "auth quota ls -o json", "auth quota set team-a/ --sessions 100", "auth quota set team-a --sessions 100", "auth quota set /registry/ --keys 5", "auth quota set team-a/ --locks 5 -o json",
		"auth quota set team-a/ --keys 5 --key-bytes 64MiB -o json", "auth quota set team-a/", "auth quota set team-a/ --locks -1",
		"auth quota set team-a/ --key-bytes much", "auth quota rm team-a/",
		"auth issuer ls", "auth issuer ls -o json", "auth issuer add ci", "auth issuer add ci --url https://ci.example", "auth issuer add team-a --url https://ci.example", "auth issuer rm ci",
		"status", "auth report", "auth report -o json", "auth enable", "auth enable --now", "auth enable --now --out admin.token", "auth disable", "auth disable -o json",
	} {
		got := execute(withRights(), strings.Fields(c)...)
		fmt.Fprintf(&script, "$ conch %s\n%s%s", c, got.out, got.err)
		if got.code != 0 {
			fmt.Fprintf(&script, "(exit status %d)\n", got.code)
		}
		script.WriteString("\n")
	}
	golden(t, "auth.txt", script.String())
}

// The first administrator's access token is shown once, or written to a file of its own.
func TestFirstAdministrator(t *testing.T) {
	c := &fakeCell{identity: sdk.Identity{Name: "anonymous", Mode: sdk.RightsOff}}
	got := execute(c, "auth", "enable")
	if got.code != 0 || !strings.HasPrefix(got.out, "conch_") || strings.Contains(got.err, strings.TrimSpace(got.out)) || !slices.Contains(c.calls, "change 3 rights") {
		t.Errorf("%d, %q, %q, %q", got.code, got.out, got.err, c.calls)
	}
	file := filepath.Join(t.TempDir(), "admin.token")
	got = execute(c, "auth", "enable", "--out", file)
	text, err := os.ReadFile(file)
	if got.code != 0 || err != nil || !strings.HasPrefix(string(text), "conch_") || strings.Contains(got.out+got.err, string(text[:40])) {
		t.Errorf("%d, %q, %q, %v", got.code, got.out, got.err, err)
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info.Mode(), err)
	}
	if got := execute(c, "auth", "enable", "--out", file); got.code != 1 || !strings.Contains(got.err, "file exists") {
		t.Errorf("%d, %q", got.code, got.err)
	}
	c.sessions = []sdk.SessionInfo{{ID: 7, Labels: map[string]string{"host": "a"}}}
	if got := execute(c, "auth", "enable"); got.code != 1 || !strings.Contains(got.err, "1 session open, such as session 7 (host=a)") {
		t.Errorf("%d, %q", got.code, got.err)
	}
	// What cannot be made leaves no file behind.
	failing := &fakeCell{err: &sdk.Error{Code: sdk.CodePermissionDenied, Message: "no"}}
	other := filepath.Join(t.TempDir(), "x.token")
	if got := execute(failing, "auth", "credential", "create", "x", "--out", other); got.code != 1 {
		t.Errorf("%d, %q", got.code, got.err)
	}
	if _, err := os.Stat(other); err == nil {
		t.Error("the access token of a refused credential is on the disk")
	}
}
