//go:build linux

package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// secureNode is a cluster of one node from conch init.
type secureNode struct{ *foregroundNodes }

// asNodeOwner is the setting with which a command administers a secureNode.
const asNodeOwner = "CONCH_CONFIG=a/conch.toml"

func startSecureNode(t *testing.T) secureNode {
	f := newForegroundNodes(t)
	f.start("init", "a", "n1", "", "127.0.0.2")
	f.awaitHealthy("a", 1)
	must(t, os.Symlink(binary, filepath.Join(f.dir, "conch")))
	return secureNode{f}
}

// shellCommand returns the process for a script that has one setting for conch.
func (n secureNode) shellCommand(ctx context.Context, setting, script string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sh", "-c", script)
	cmd.Dir, cmd.SysProcAttr = n.dir, cluster.ProcessAttributes()
	cmd.Env = append(os.Environ(), setting, "PATH="+n.dir+":"+os.Getenv("PATH"), "TZ=UTC", "CONCH_TIMEOUT=1m")
	return cmd
}

// sh runs a script, and returns its exit code and both its output streams.
func (n secureNode) sh(setting, script string) (code int, output string) {
	cmd := n.shellCommand(n.t.Context(), setting, script)
	text, _ := cmd.CombinedOutput()
	return cmd.ProcessState.ExitCode(), string(text)
}

// expect checks the exit code of a script, and a part of its output. It returns the output.
func (n secureNode) expect(setting, script string, wantCode int, want string) string {
	n.t.Helper()
	code, output := n.sh(setting, script)
	if code != wantCode || !strings.Contains(output, want) {
		n.t.Errorf("%s ends with exit code %d and %q, want exit code %d and %q", script, code, output, wantCode, want)
	}
	return output
}

// newURL returns the setting for a new URL of conch access.
func (n secureNode) newURL(args ...string) string {
	return "CONCH_URL=" + n.on("a", append([]string{"access"}, args...)...)
}

var suggestedAccess = regexp.MustCompile(`only this role, run (conch [^;]+);`)

func TestAccessGivesPrintedURLItsRoleAndOtherURLsNothing(t *testing.T) {
	t.Parallel()
	n := startSecureNode(t)
	reader, app := n.newURL("ann", "--role", "reader"), n.newURL("billing/app")
	teamAdmin := n.newURL("team/lead", "--role", "admin")
	n.expect(asNodeOwner, `conch auth grant add on-call bob --lifetime 1h && conch auth grant add reader ops/ --under ops &&
		conch auth credential create ops/old >/dev/null && conch auth credential create retired/app >/dev/null &&
		echo a-long-password | conch auth password set carol &&
		conch auth issuer add ci --url https://127.0.0.1:1 --claim sub --keys-cacert "$(conch certs ca >ca.pem; echo ca.pem)"`, 0, "")
	n.expect(asNodeOwner, "conch access bob --role on-call", 0, "bob has the role on-call until ")
	grants := n.on("a", "auth", "grant", "ls")

	const gains, exceeds = "already has a credential", "more than you ask for"
	for args, want := range map[string]string{
		"ann --role admin --lifetime 1h": gains, "bob --role on-call": gains, "carol --role reader": gains, "retired/app": gains,
		"ops/old --role client": gains, "cert/web --role admin": gains, "ci/deploy": gains, "anonymous --role reader": gains,
		"billing/app --role reader": exceeds, "billing/app --under billing/eu": exceeds, "billing/app --under consul/billing": exceeds,
		"ann --role nobody": `role "nobody" not found`,
	} {
		n.expect(asNodeOwner, "conch access "+args, 1, want)
	}
	n.expect(teamAdmin, "conch access team/lead --role reader", 1, exceeds)
	n.expect(asNodeOwner, "conch access dave --role admin --under ''", 64, "must not be empty")
	for args, want := range map[string]string{
		"ann": "ann has the role reader;", "ann --role reader": "ann has the role reader;",
		"ops/old":                     "ops/old has the role reader under ops;",
		"billing/app --under billing": "billing/app has the role client under billing;",
	} {
		n.expect(asNodeOwner, "conch access "+args, 0, want)
	}
	if after := n.on("a", "auth", "grant", "ls"); strings.Count(after, "\n") != strings.Count(grants, "\n") {
		t.Errorf("the grants have changed from\n%s\nto\n%s", grants, after)
	}
	n.expect(asNodeOwner, "conch access bob", 0, "bob has the role on-call until ")

	// The suggested commands do what the user meant.
	follow := func(args string) string {
		command := suggestedAccess.FindStringSubmatch(n.expect(asNodeOwner, "conch access "+args, 1, "only this role, run"))
		return "CONCH_URL=" + strings.TrimSpace(n.expect(asNodeOwner, command[1]+" 2>/dev/null", 0, "conch://"))
	}
	n.expect(follow("ann --role admin --lifetime 1h"), "conch access erin --role admin", 0, "")
	n.expect(reader, "conch kv put a b", 1, "may not write")
	n.expect(follow("billing/app --role reader"), "conch kv put billing/a b", 1, "may not write")
	n.expect(follow("billing/app --under billing/eu"), "conch kv put billing/a b", 1, "may not write")
	n.expect(follow("billing/app --under consul/billing"), "conch kv put consul/billing/a b", 0, "")
	n.expect(follow("ci/deploy"), "conch kv put ci/a b", 0, "")
	n.expect(app, "conch kv put billing/a b", 0, "")
	n.expect(teamAdmin, "conch access team/app", 0, "team/app has the role client under team;")
}

func TestLeakedTokenOrURLCanBeRevokedAsItWasFound(t *testing.T) {
	t.Parallel()
	n := startSecureNode(t)
	for _, script := range []string{
		`echo "$LEAK" | conch auth credential revoke`,
		`printf 'X-Cron-Env: <CONCH_URL=%s>\r\n' "$LEAK" | conch auth credential revoke - --end-sessions`,
		`token=${LEAK##*:conch_}; echo "conch_${token%@*}" | conch auth credential revoke`,
	} {
		url := n.newURL("team/app")
		n.expect(url, "conch auth whoami", 0, "team/app")
		output := n.expect(asNodeOwner, "LEAK="+strings.TrimPrefix(url, "CONCH_URL=")+"; "+script, 0, "is revoked")
		if strings.Contains(output, "conch_") {
			t.Errorf("%s prints %q, want no token", script, output)
		}
		n.expect(url, "conch auth whoami", 1, "")
	}
	n.expect(asNodeOwner, "conch auth credential revoke </dev/null", 64, "the input has no access token")
	n.expect(asNodeOwner, "{ conch access team/a; conch access team/b; } | conch auth credential revoke", 64, "several access tokens")

	n.on("a", "cells", "create", "far", "--out", "far.token")
	url := n.newURL("--cell", "far", "team/app")
	n.expect(asNodeOwner, "echo '("+url+").' | conch auth credential revoke", 0, "is revoked")
	n.expect(url, "conch auth whoami", 1, "")
}

func TestSuggestedCommandsStayInSelectedCell(t *testing.T) {
	t.Parallel()
	n := startSecureNode(t)
	n.on("a", "cells", "create", "far", "--out", "far.token")
	administrator, reader := n.newURL("--cell", "far", "ann", "--role", "admin"), n.newURL("--cell", "far", "x/a", "--role", "reader")
	grants := n.on("a", "auth", "grant", "ls")
	n.expect(reader, "conch kv put y/key value", 1, "may not write")
	n.expect(asNodeOwner, n.adviceFor(administrator, "x/a"), 0, "has the role")
	n.expect(reader, "conch kv put y/key value", 0, "")

	refusal := n.expect(asNodeOwner, "conch access x/a --cell far --role client --hosts a.example --no-key", 1, "")
	n.expect(asNodeOwner, suggestedAccess.FindStringSubmatch(refusal)[1], 0, "conch://:conch_")
	refusal = n.expect(asNodeOwner, "conch access x/a --cell far --role operator --hosts a.example", 1, "")
	n.expect(asNodeOwner, suggestedAccess.FindStringSubmatch(refusal)[1], 0, "@a.example/far")
	n.newURL("--cell", "far", "x/b", "--role", "reader")
	_, grant, _ := strings.Cut(n.expect(asNodeOwner, "conch access x/b --cell far --role admin", 1, ""), "all its credentials, run ")
	n.expect(asNodeOwner, grant, 0, "x/b has the role admin under x")
	if after := n.on("a", "auth", "grant", "ls"); after != grants {
		t.Errorf("the grants of the default cell have changed from\n%s\nto\n%s", grants, after)
	}
}

// adviceFor returns the commands that conch auth report suggests for an identity.
func (n secureNode) adviceFor(administrator, identity string) string {
	report := n.expect(administrator, "conch auth report", 0, "")
	match := regexp.MustCompile(`(?m)^  to allow it: (.* ` + regexp.QuoteMeta(identity) + `)$`).FindStringSubmatch(report)
	if match == nil {
		return ""
	}
	return match[1]
}

func TestAdviceForDenialAllowsRequestAndNothingOutsideItsName(t *testing.T) {
	tier.Require(t, tier.CI, "runs some hundred commands")
	t.Parallel()
	n := startSecureNode(t)
	administrator, other := n.newURL("ann", "--role", "admin"), n.newURL("pay/cron")
	n.expect(other, `conch kv put pay/salary 4711 && conch once pay/export --cron @yearly -- true &&
		conch lock pay/seen -- true && conch elect pay/observed -- true && conch once pay/status --cron @yearly -- true`, 0, "")
	client, err := filepath.Abs("../../../clients/python")
	must(t, err)
	programs.Require(t, "python3")
	const fencedWrite = `sh -c 'printf "if lock $CONCH_LOCK$CONCH_ELECTION = $CONCH_TOKEN\nput own/a b\n" | conch kv txn'`
	// Each script must work after one round of advice. The identities own-a and own/a would have the same name for their role.
	for identity, script := range map[string]string{
		"own/a":        "conch lock pay/a -- " + fencedWrite,
		"own-a":        "conch lock pay/b --and pay/c -- true",
		"own/elect":    "conch elect pay/leader --once -- " + fencedWrite,
		"own/handle":   "conch locks release $(conch locks acquire pay/handle)",
		"own/once":     "conch once pay/job --cron @yearly -- true",
		"own/top":      "conch once backup --cron @yearly -- true",
		"own/python":   `PYTHONPATH=` + client + ` python3 -B -c 'import conch; conch.once("pay/python", print, cron="@yearly")'`,
		"own/status":   "conch jobs status pay/status",
		"own/show":     "conch locks history pay/seen",
		"own/observe":  "conch elections history pay/observed",
		"own/put":      "conch kv put pay/key value",
		"own/prefix":   "conch kv get --prefix pay/reports/",
		"own/txn":      `printf 'put pay/x 1\nput pay/y 2\n' | conch kv txn`,
		"own/quoted":   `conch kv put "pay/it's \$(touch pwned)" value`,
		"own/sessions": "conch sessions ls --owner pay/cron",
		"norole":       "conch lock pay/first --ttl 10s -- true",
	} {
		url := n.newURL(identity, "--under", "own")
		if identity == "norole" {
			n.on("a", "auth", "grant", "rm", "client", identity, "--under", "own")
		}
		if code, output := n.sh(url, script); code == 0 || !strings.Contains(output, "may not") {
			t.Errorf("%s first ends with exit code %d and %q, want a denial", script, code, output)
		}
		n.expect(administrator, n.adviceFor(administrator, identity), 0, "has the role")
		n.expect(url, script, 0, "")
		for _, outside := range []string{"kv get pay/salary", "kv put pay/salary 0", "kv get once/pay/export", "lock pay/export -- true"} {
			if code, output := n.sh(url, "conch "+outside); code == 0 {
				t.Errorf("after the advice for %s, conch %s succeeds with %q, want a denial", script, outside, output)
			}
		}
	}

	// These requests have no name, or would give a client power over the cluster.
	url := n.newURL("own/curious")
	for _, args := range []string{
		"locks ls", "jobs ls", "kv get --prefix ''", "kv get --prefix o", "audit", "snapshot save -", "settings --quota 1GiB",
		"sessions ls", "auth grant add admin own/curious",
	} {
		n.sh(url, "conch "+args+" >/dev/null")
	}
	if advice := n.adviceFor(administrator, "own/curious"); advice != "" {
		t.Errorf("the advice for requests without a name is %q, want none", advice)
	}
	n.expect(administrator, "conch auth report", 0, "not suggested, because it concerns other clients too: read snapshots")
}

func TestAdviceForDeniedCrontabLetsItsJobRun(t *testing.T) {
	tier.Require(t, tier.CI, "starts a scheduler")
	t.Parallel()
	n := startSecureNode(t)
	administrator, url := n.newURL("ann", "--role", "admin"), n.newURL("demo/cron")
	must(t, os.WriteFile(filepath.Join(n.dir, "crontab"), []byte("# conch: backup\n@yearly echo saved\n"), 0o600))
	scheduler := n.shellCommand(t.Context(), url, "exec conch cron crontab")
	must(t, scheduler.Start())
	t.Cleanup(func() { _ = scheduler.Wait() })
	waitFor(t, "advice to acquire the job's lock", func() bool {
		return strings.Contains(n.adviceFor(administrator, "demo/cron"), "acquire")
	})
	advice := n.adviceFor(administrator, "demo/cron")
	if strings.Count(advice, "'") != 2*strings.Count(advice, " exactly backup'") {
		t.Errorf("the advice is %q, want only rules for the name backup", advice)
	}
	n.expect(administrator, advice, 0, "")
	n.expect(url, "conch cron crontab --run backup", 0, "saved")
}
