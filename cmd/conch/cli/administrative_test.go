package cli

import (
	"maps"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
)

func TestOnlyAdministrativeCommandsUseClusterSecret(t *testing.T) {
	root := newRootCommand(app.New())
	want := map[string]bool{
		"auth issuer add": true, "snapshot save": true, "locks break": true, "kv get": true,
		"lock": false, "elect": false, "once": false, "once run": false, "cron": false, "kv watch": false, "token check": false,
		"login": false, "logout": false, "join": false, "serve": false, "bench": false,
	}
	maps.Copy(want, administrativeCommands)
	for path, administrative := range want {
		cmd, _, err := root.Find(strings.Fields(path))
		if err != nil || app.CommandPath(cmd) != path {
			t.Errorf("conch %s does not exist, want only existing commands in the list", path)
		} else if got := isAdministrative(cmd); got != administrative {
			t.Errorf("conch %s may use the secret: %v, want %v", path, got, administrative)
		}
	}
}
