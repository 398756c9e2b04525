package cli

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
)

func TestMistypedEnvironmentVariableGetsSuggestion(t *testing.T) {
	for variable, meant := range map[string]string{
		"CONCH_ENDPOINT":         "CONCH_ENDPOINTS",
		"CONCH_TIMEOUTS":         "CONCH_TIMEOUT",
		"CONCH_OUPUT":            "CONCH_OUTPUT",
		"CONCH_CREDENTIALS_FILE": "CONCH_CREDENTIAL_FILE",
		"CONCH_INITAIL_CLUSTER":  "CONCH_INITIAL_CLUSTER",

		"CONCH_DATA_DIR": "", "CONCH_LEADER_TOKEN": "", // settings of other commands
		// These variables are set by conch.
		"CONCH_LOCK": "", "CONCH_SESSION": "", "CONCH_PREDECESSOR_BY": "", "CONCH_OUTER_SESSIONS": "", "CONCH_PREV_VALUE": "",
		"CONCH_PORT": "", "CONCH_SERVICE_HOST": "", "CONCH_PEER_PORT": "", // set by Kubernetes
		"CONCH_HOME": "", "CONCH_STATE": "", "CONCH_BACKUP_DIR": "", "OTHER_ENDPOINT": "", // variables of other programs
	} {
		want := ""
		if meant != "" {
			want = "conch: " + variable + " has no effect: did you mean " + meant + "?\n"
		}
		a, _, errs := newTestApp(nil, nil, map[string]string{variable: "1"})
		if code := runCommandLine(a, []string{"version"}); code != 0 || errs.String() != want {
			t.Errorf("version with %s set: got exit code %d and stderr %q, want exit code 0 and stderr %q", variable, code, errs, want)
		}
	}
	a, _, errs := newTestApp(clitest.NewCell(t), nil, map[string]string{"CONCH_ENDPOINT": "a:1"})
	if code := runCommandLine(a, []string{"lock", "x", "--quiet", "--", "true"}); code != 0 || errs.Len() > 0 {
		t.Errorf("lock --quiet with a mistyped variable: got exit code %d and stderr %q, want exit code 0 and empty stderr", code, errs)
	}
}

// sharedVariables gives the one meaning of each variable that commands of different groups read, and those groups.
var sharedVariables = map[string]struct{ meaning, groups string }{
	"CONCH_ABOVE":              {"the highest fencing token that resources have seen", "cells create, node"},
	"CONCH_BLOCK":              {"an identity to block in a restore", "cells create, node"},
	"CONCH_REVOKE_CREDENTIALS": {"the file for the only token that a restore leaves", "cells create, node"},
	"CONCH_CLUSTER":            {"the cluster's name", "certs create, node, snapshot save"},
	"CONCH_CHECK":              {"only check, and report a problem in the exit code", "holder, jobs ls, status"},
	"CONCH_DRY_RUN":            {"change nothing", "import etcd, import zookeeper, node"},
	"CONCH_EXACTLY":            {"the only name of a grant", "auth grant add, auth grant rm"},
	"CONCH_IF_MOD_REVISION":    {"a condition of a write", "kv del, kv put"},
	"CONCH_LEADER_TOKEN":       {"the term that a command applies to", "elections proclaim, elections resign, elections transfer"},
	"CONCH_LIFETIME":           {"how long new access lasts", "access, auth credential create, auth grant add"},
	"CONCH_OUT":                {"the file for a new token", "auth credential create, auth enable, auth reset, cells admin, cells create"},
}

// commandGroups names the commands whose flags are the settings of a node, or of a lock's holder.
var commandGroups = map[string]string{
	"dev": "node", "init": "node", "join": "node", "serve": "node", "snapshot restore": "node", "members recover": "node",
	"cron": "holder", "once": "holder", "once run": "holder", "elect": "holder", "lock": "holder", "locks acquire": "holder",
}

func TestVariableHasOneMeaning(t *testing.T) {
	a, _, _ := newTestApp(nil, nil, nil)
	groups, flags := map[string][]string{}, map[string]string{}
	var walk func(*cobra.Command)
	walk = func(c *cobra.Command) {
		path := app.CommandPath(c)
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			name, flag := app.EnvVarName(f), "--"+f.Name+" "+strings.Replace(f.Value.Type(), "func", "string", 1)
			if name == "" {
				return
			}
			if earlier, ok := flags[name]; ok && earlier != flag {
				t.Errorf("%s sets %s of conch %s, and %s of another command, want one flag", name, flag, path, earlier)
			}
			flags[name], groups[name] = flag, append(groups[name], cmp.Or(commandGroups[path], path))
			// CONCH_KEY describes an event only beside CONCH_EVENT, and CONCH_TLS_KEY then sets --key.
			if slices.Contains(app.ChildVariables(), name) && name != "CONCH_KEY" {
				t.Errorf("%s sets %s of conch %s, and conch also sets that variable for its commands", name, flag, path)
			}
		})
		for _, below := range c.Commands() {
			walk(below)
		}
	}
	walk(newRootCommand(a))
	for name, list := range groups {
		slices.Sort(list)
		list = slices.Compact(list)
		shared, isListed := sharedVariables[name]
		if got := strings.Join(list, ", "); (len(list) > 1 || isListed) && got != shared.groups {
			t.Errorf("%s configures %q, want only %q, where it means %q", name, got, shared.groups, shared.meaning)
		}
	}
}

func TestIgnoredVariableNeverMakesCommandLessSafeInSilence(t *testing.T) {
	for _, tt := range []struct {
		variable, line string
		code           int
		message        string
	}{
		{"CONCH_TTL=2h", "locks acquire a", app.ExitUsage, "CONCH_TTL does not set --ttl"},
		{"CONCH_TTL=2h", "locks acquire a --ttl 1h", 0, ""},
		{"CONCH_JOIN=true", "once a --cron @daily -- true", app.ExitUsage, "CONCH_JOIN does not set --join"},
		{"CONCH_UNDER=team", "auth grant add client ann", app.ExitUsage, "CONCH_UNDER does not set --under"},
		{"CONCH_UNDER=team", "access ann --role admin", app.ExitUsage, "CONCH_UNDER does not set --under"},
		{"CONCH_PREFIX=app/", "import etcd --from a:1 --delete", app.ExitUsage, "CONCH_PREFIX does not set --prefix"},
		{"CONCH_FOR=1h", "jobs pause a --reason r", app.ExitUsage, "CONCH_FOR does not set --for"},
		{"CONCH_KEEP=48 CONCH_EVERY=1h", "snapshot save .", app.ExitUsage, "CONCH_EVERY does not set --every"},
		{"CONCH_FORCE=true", "locks ls", 0, ""},
	} {
		env := map[string]string{}
		for entry := range strings.FieldsSeq(tt.variable) {
			name, value, _ := strings.Cut(entry, "=")
			env[name] = value
		}
		checkExit(t, tt.variable+" conch "+tt.line, executeWith(clitest.NewCell(t), env, strings.Fields(tt.line)...), tt.code, tt.message)
	}
}

func TestHandleKeepsItsTTLBesideVariableOfLock(t *testing.T) {
	c := clitest.NewCell(t)
	got := executeWith(c, map[string]string{"CONCH_TTL": "30s"}, "locks", "acquire", "a")
	handle, _, _ := strings.Cut(got.out, " ")
	if renewed := execute(c, "locks", "renew", handle); !strings.Contains(renewed.out, "15m") {
		t.Errorf("the renewal of a handle from CONCH_TTL=30s gives %v, want a TTL of 15m", renewed)
	}
	got = executeWith(c, map[string]string{"CONCH_TTL": "2h"}, "locks", "renew", handle)
	checkExit(t, "a renewal with a longer CONCH_TTL", got, app.ExitUsage, "CONCH_TTL does not set --ttl")
}

func TestPrefixVariableDeletesNoOtherKey(t *testing.T) {
	c := clitest.NewCell(t)
	execute(c, "kv", "put", "app", "1")
	execute(c, "kv", "put", "app/state", "2")
	checkExit(t, "kv del", executeWith(c, map[string]string{"CONCH_PREFIX": "true"}, "kv", "del", "app"), 0, "does not set --prefix")
	if got := execute(c, "kv", "get", "--prefix", "app", "--keys-only"); got.out != "app/state\n" {
		t.Errorf("the remaining keys are %v, want only app/state", got)
	}
}
