package cli

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/sdk"
)

// TestLogin checks that a login is saved in a file that only its owner can read, and is sent only to the same cell.
func TestLogin(t *testing.T) {
	dir := t.TempDir()
	var shown []string
	at := func(stdin string, args ...string) commandResult {
		t.Helper()
		a, out, errs := newTestApp(clitest.NewCell(t), nil, nil)
		a.In = strings.NewReader(stdin)
		a.ConfigDir = func() (string, error) { return dir, nil }
		dial := a.Dial
		a.Dial = func(ctx context.Context, cfg sdk.Config) (*sdk.Client, error) {
			text, err := cfg.Credential(nil)
			shown = append(shown, text)
			if err != nil {
				return nil, err
			}
			return dial(ctx, cfg)
		}
		a.Login = func(_ context.Context, _ sdk.Config, identity, password string) (string, error) {
			if password != "right horse" {
				return "", &sdk.Error{
					Op:       "log in as",
					Name:     identity,
					Code:     sdk.CodeUnauthenticated,
					Message:  "the name or the password is wrong",
					Definite: true,
				}
			}
			return "conch_of_" + identity, nil
		}
		return commandResult{runCommandLine(a, args), out.String(), errs.String()}
	}
	got := at("right horse\r\n", "login", "ann")
	if got.code != 0 || !strings.Contains(got.out, "logged in as ann") || strings.Contains(got.out+got.err, "conch_of") {
		t.Fatalf("%+v", got)
	}
	files, err := filepath.Glob(filepath.Join(dir, "conch", "logins", "*"))
	files = slices.DeleteFunc(files, func(name string) bool { return filepath.Ext(name) == ".lock" })
	if err != nil || len(files) != 1 {
		t.Fatalf("%q, %v", files, err)
	}
	if info, err := os.Stat(files[0]); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info.Mode(), err)
	}
	at("", "auth", "whoami")
	at("", "auth", "whoami", "--endpoints", "192.0.2.1:7654")
	if got := at("", "logout"); got.code != 0 || !strings.Contains(got.out, "logged out") {
		t.Errorf("%+v", got)
	}
	at("", "auth", "whoami")
	if got := strings.Join(shown, ","); got != "conch_of_ann,," { // logout parses the saved login and finds no access token in it.
		t.Errorf("shown: %q", got)
	}
	for _, x := range []struct {
		stdin string
		want  string
	}{{"wrong horse", "the name or the password is wrong"}, {"", "a single non-empty line"}, {"right\nhorse", "a single non-empty line"}} {
		if got := at(x.stdin, "login", "ann"); got.code == 0 || !strings.Contains(got.err, x.want) {
			t.Errorf("%q: %+v", x.stdin, got)
		}
	}
	if got := at("short", "auth", "password", "set", "ann"); got.code != 64 || !strings.Contains(got.err, "8 to 1024") {
		t.Errorf("%+v", got)
	}
	if got := at("right horse", "auth", "password", "set", "ann"); got.code != 0 {
		t.Errorf("%+v", got)
	}
}
