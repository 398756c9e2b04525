//go:build unix

package setup

import (
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
)

func TestNewNodeIsRefusedIfItsServiceIsInsecure(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "systemctl"), []byte("#!/bin/sh\necho \"$UNIT_ENVIRONMENT\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	for environment, want := range map[string]string{
		"":                                 "<nil>",
		"CONCH_INSECURE=false":             "<nil>",
		"GOMAXPROCS=2 CONCH_INSECURE=true": "systemctl edit conch",
	} {
		t.Setenv("UNIT_ENVIRONMENT", environment)
		if err := (&machine{owner: &user.User{}}).checkSecure(t.Context(), app.New()); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("with the unit's environment %q, the check returns %v, want %s", environment, err, want)
		}
	}
}
