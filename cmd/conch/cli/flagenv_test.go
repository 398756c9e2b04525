package cli

import (
	"testing"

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
