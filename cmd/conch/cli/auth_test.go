package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/memcell"
)

// withAuthResponses gives a cell the responses of a cluster whose access control is in trial mode. The cell accepts all
// changes, and applies none.
func withAuthResponses(c *memcell.Node) {
	const later = 48 * 3600 * 1000 // milliseconds
	item := func(text string) *api.RightsItem {
		x := &api.RightsItem{}
		if err := prototext.Unmarshal([]byte(text), x); err != nil {
			panic(err)
		}
		return x
	}
	created := fmt.Sprint(" created_unix_ms: ", millisBeforeNoon(time.Hour))
	items := map[api.RightsItems][]*api.RightsItem{
		api.RightsItems_RIGHTS_ROLES: {
			item(`role {name: "reader" rules: ["observe locks everything", "read keys everything"] built_in: true}`),
			item(`role {name: "deploys" rules: "acquire locks under deploy"}`),
		},
		api.RightsItems_RIGHTS_GRANTS: {item(`grant {identity: "ci/" role: "deploys"}`),
			item(`grant {identity: "team-a/cron" role: "client" names: "under team-a"}`)},
		api.RightsItems_RIGHTS_PASSWORDS:  {item(`password {identity: "ann"}`), item(`password {identity: "patroni"}`)},
		api.RightsItems_RIGHTS_IDENTITIES: {item(`identity {name: "cert/old" blocked: true}`), item(`identity {name: "ci/x"}`)},
		api.RightsItems_RIGHTS_ISSUERS: {
			item(`issuer {name: "k8s" url: "https://kubernetes.default.svc" audience: "conch" keys: "{}"}`),
			item(`issuer {name: "ci" url: "https://ci.example" audience: "conch" claim: "sub"}`),
		},
		api.RightsItems_RIGHTS_CREDENTIALS: {
			item(`credential {id: "aaaaaaaaaaaaaaaa" identity: "admin"` + created + `}`),
			item(fmt.Sprintf(`credential {id: "k5vx7qjc3dzzq2pa" identity: "team-a/cron" %s expires_in_ms: %d last_used_unix_ms: %d last_address: "10.0.0.5"}`,
				created, later, millisBeforeNoon(0))),
			item(`credential {id: "zzzzzzzzzzzzzzzz" identity: "team-a/cron" expired: true` + created + `}`),
		},
		api.RightsItems_RIGHTS_REVOCATIONS: {item(fmt.Sprintf(`revocation {identity: "k8s/" before_unix_ms: %d}`, millisBeforeNoon(0)))},
		api.RightsItems_RIGHTS_QUOTAS: {
			item(`quota {identity: "/" limits {requests_per_second: 5000} used {sessions: 120 locks: 7}}`),
			item(`quota {identity: "team-a/" limits {sessions: 100 locks: 1000 key_bytes: 0x4000000} used {sessions: 100 locks: 7 key_bytes: 5000}}`),
		},
	}
	memcell.On(c, func(q *api.ListRightsRequest) memcell.Fault {
		return memcell.Answer(&api.ListRightsResponse{Items: items[q.Items]})
	})
	c.Set(
		&api.ChangeRightsResponse{}, &api.ListCellsResponse{},
		&api.WhoAmIResponse{
			Identity: "team-a/cron", Credential: "k5vx7qjc3dzzq2pa", ExpiresInMs: later, Mode: api.RightsMode_RIGHTS_TRIAL,
			Rules: []string{"acquire locks under team-a", "read,write keys everything"},
		},
		&api.StatusResponse{Looked: true, Nodes: []*api.NodeStatus{{Name: "n1", Endpoint: "127.0.0.1:7654"}}, Quotas: []*api.RightsQuota{
			{
				Identity: "team-a/",
				Limits:   &api.RightsAmounts{Sessions: 100, Locks: 1000, KeyBytes: 64 << 20},
				Used:     &api.RightsAmounts{Sessions: 100, Locks: 7, KeyBytes: 63 << 20},
			},
			{Identity: "x", Limits: &api.RightsAmounts{Waiting: 100}, Used: &api.RightsAmounts{Waiting: 90}},
		}},
		&api.ReportRefusalsResponse{Node: "n1", SinceUnixMs: millisBeforeNoon(time.Hour), Refusals: []*api.Refusals{
			{
				Identity:   "team-a/cron",
				Rule:       "acquire locks under team-b",
				Reason:     "team-a/cron may not acquire locks exactly team-b/x",
				Count:      3,
				LastUnixMs: millisBeforeNoon(time.Minute),
			},
			{
				Identity:    "anonymous",
				Rule:        "observe cluster",
				Reason:      "anonymous may not observe cluster",
				Count:       1,
				LastUnixMs:  millisBeforeNoon(time.Minute),
				LastAddress: "10.0.0.5",
			},
			{
				Identity:   "team-a/cron",
				Rule:       "read keys exactly k",
				Reason:     "team-a/cron may not read keys exactly k",
				Count:      1,
				LastUnixMs: millisBeforeNoon(time.Hour),
			},
		}},
	)
}

func TestAuthCommandOutputMatchesGoldenFile(t *testing.T) {
	var script strings.Builder
	for _, line := range []string{
		"auth status", "auth status -o json", "auth whoami", "auth whoami -o json", "auth role ls", "auth role ls -o json",
		"auth role rm deploys", "auth grant ls", "auth grant ls -o json", "auth grant add client team-a/cron --under team-a",
		"auth grant add client team-a/cron --exactly x -o json", "auth grant add client team-a/crn", "auth grant add client team-a/",
		"auth grant add client k8s/x/y", "auth grant rm client team-a/cron", "auth grant add client x --under a --exactly b",
		"auth grant add operator team-a/ann --lifetime 8h", "auth grant add operator team-a/ann --lifetime -8h",
		"auth identity ls", "auth identity ls -o json", "auth identity block ci/x", "auth identity block team-a/crn",
		"auth grant add client team-a", "auth identity unblock ci/x", "auth identity rm ci/x",
		"auth credential ls", "auth credential ls -o json", "auth credential revoke k5vx7qjc3dzzq2pa",
		"auth credential create x --lifetime -1h",
		"auth revocation ls", "auth revocation ls -o json", "auth revocation add k8s/",
		"auth revocation add k8s/ --before 2025-05-01T08:30:00Z",
		"auth revocation add k8s/ --before 2025-05-01T08:30:00Z -o json", "auth revocation add k8s/ --before noon",
		"auth revocation add team-a/crn", "auth revocation rm k8s/",
		"auth password ls", "auth password ls -o json", "auth password rm ann",
		"auth quota ls", "auth quota ls -o json", "auth quota set team-a/ --sessions 100",
		"auth quota set team-a --sessions 100", "auth quota set /registry/ --keys 5", "auth quota set team-a/ --locks 5 -o json",
		"auth quota set team-a/ --keys 5 --key-bytes 64MiB -o json", "auth quota set team-a/", "auth quota set team-a/ --locks -1",
		"auth quota set team-a/ --key-bytes much", "auth quota rm team-a/",
		"auth issuer ls", "auth issuer ls -o json", "auth issuer add ci", "auth issuer add ci --url https://ci.example",
		"auth issuer add team-a --url https://ci.example", "auth issuer rm ci",
		"status", "auth report", "auth report -o json", "auth enable", "auth enable --now",
		"auth enable --now --out admin.token", "auth disable", "auth disable -o json",
	} {
		clitest.AtNoon(t, func(_ *testing.T, c *memcell.Node) {
			withAuthResponses(c)
			script.WriteString(formatTranscript(line, execute(c, strings.Fields(line)...)))
		})
	}
	checkGolden(t, "auth.txt", script.String())
}

// TestAuthEnablePrintsAdminTokenOrSavesItToPrivateFile checks that the first administrator's access token is either printed once or
// written to its own file.
func TestAuthEnablePrintsAdminTokenOrSavesItToPrivateFile(t *testing.T) {
	c := clitest.NewCell(t)
	got := execute(c, "auth", "enable")
	checkExit(t, "auth enable", got, 0)
	if !strings.HasPrefix(got.out, "conch_") {
		t.Errorf("auth enable: stdout is %q, want text that starts with %q", got.out, "conch_")
	}
	if strings.Contains(got.err, strings.TrimSpace(got.out)) {
		t.Errorf("auth enable: stderr is %q, want it not to repeat the access token %q", got.err, strings.TrimSpace(got.out))
	}
	if asked := memcell.Asked[*api.ChangeRightsRequest](c); len(asked) != 1 || len(asked[0].Changes) != 3 {
		t.Errorf("auth enable sent %v, want 1 request with 3 changes: the access token, its role and the mode", asked)
	}
	if got := execute(c, "kv", "put", "k", "v"); got.code != 1 || !strings.Contains(got.err, "anonymous") {
		t.Errorf("kv put without the access token: got %v, want exit code 1 and %q in stderr", got, "anonymous")
	}
	file := filepath.Join(t.TempDir(), "admin.token")
	got = execute(clitest.NewCell(t), "auth", "enable", "--out", file)
	text, err := os.ReadFile(file)
	checkExit(t, "auth enable --out", got, 0)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(string(text), "conch_") {
		t.Fatalf("the token file contains %q, want the prefix conch_", text)
	}
	if strings.Contains(got.out+got.err, string(text[:40])) {
		t.Errorf("auth enable --out: got %v, want the access token only in the file and not in the output", got)
	}
	if info, err := os.Stat(file); err != nil {
		t.Error(err)
	} else if info.Mode().Perm() != 0o600 {
		t.Errorf("the token file has the mode %v, want 0600", info.Mode())
	}
	if got := execute(clitest.NewCell(t), "auth", "enable", "--out", file); got.code != 1 || !strings.Contains(got.err, "file exists") {
		t.Errorf("auth enable --out with an existing file: got %v, want exit code 1 and %q in stderr", got, "file exists")
	}
	c = clitest.NewCell(t)
	open := c.Session(map[string]string{"host": "a"})
	if got := execute(c, "auth", "enable"); got.code != 1 ||
		!strings.Contains(got.err, fmt.Sprintf("1 session open, such as session %d (host=a)", open)) {
		t.Errorf("auth enable with an open session: got %v, want exit code 1 and an error that names session %d (host=a)", got, open)
	}
	// A credential that cannot be created leaves no file behind.
	c.FailAll(memcell.Reject(api.Code_PERMISSION_DENIED, "no"))
	other := filepath.Join(t.TempDir(), "x.token")
	if got := execute(c, "auth", "credential", "create", "x", "--out", other); got.code != 1 {
		t.Errorf("a rejected auth credential create: got %v, want exit code 1", got)
	}
	if _, err := os.Stat(other); err == nil {
		t.Error("the --out file exists after a rejected auth credential create, want it removed")
	}
	// If the outcome is unknown, the file is kept, because its token may have replaced all other tokens.
	err = app.SaveTokenAndCreate("--out", other, "secret", func() error { return fmt.Errorf("administer cell: %w", sdk.ErrUnknownOutcome) })
	if text, _ := os.ReadFile(other); string(text) != "secret\n" {
		t.Errorf("after SaveTokenAndCreate with an unknown outcome, the token file contains %q, want %q", text, "secret\n")
	}
	if want := "x.token because its access token may be valid"; !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("SaveTokenAndCreate with an unknown outcome returned the error %v, want an error that contains %q", err, want)
	}
}
