package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/sdk"
)

// The parts of a URL from clients/urls.txt.
const (
	urlKey    = "fPJ7GI0DT36KUjgDBLUaw8CJaeJ38hs1pgtI_EdmmXgHd1UQ247QQCk9msafdDDbun2t5jzpgimeBLedInhz0Q"
	urlSecret = "bifqydiob4ibceqtcqkrmfyydenbwha5dypsaijcemsckjrhfauq"
	urlToken  = "conch_aaaqeayeaudaocaj_" + urlSecret + "_ym3xu4a"
	urlPrefix = "conch://" + urlKey + ":" + urlToken + "@"
)

func TestFlagsOverrideURLWhichOverridesVariables(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("token", []byte("conch_file"), 0o600); err != nil {
		t.Fatal(err)
	}
	const variables = " CELL=x CREDENTIAL_FILE=token"
	for _, c := range []struct{ env, flags, want string }{
		{"URL=" + urlPrefix + "a,b:2/team CACERT=missing" + variables, "", "[a:7654 b:2] team conch.invalid " + urlToken},
		{"URL=conch://a" + variables, "", "[a:7654] x  conch_file"},
		{"URL=" + urlPrefix + "a/team", "--endpoints c:3 --cell y --credential-file token", "[c:3] y conch.invalid conch_file"},
		{"URL=" + urlPrefix + "a,b ENDPOINTS=B:7654,c:3", "", "[a:7654 b:7654] default conch.invalid " + urlToken},
		{"ENDPOINTS=" + urlPrefix + "a,b", "", "[a:7654 b:7654] default conch.invalid " + urlToken},
	} {
		env := map[string]string{}
		for entry := range strings.FieldsSeq(c.env) {
			name, value, _ := strings.Cut(entry, "=")
			env["CONCH_"+name] = value
		}
		a, _, errs := newTestApp(nil, nil, env)
		got := "no connection"
		a.Dial = func(_ context.Context, cfg sdk.Config) (*sdk.Client, error) {
			token, err := cfg.Credential(nil)
			got = fmt.Sprintf("%v %s %s %s", cfg.Endpoints, cfg.Cell, cfg.GetTLS().ServerName, token)
			return nil, errors.Join(err, sdk.ErrUnreachable)
		}
		runCommandLine(a, strings.Fields("kv get k "+c.flags))
		if got != c.want {
			t.Errorf("with %s and the flags %q, the client has %q, want %q; stderr: %s", c.env, c.flags, got, c.want, errs)
		}
	}
}

func TestErrorAboutURLNamesTheCauseWithoutTheToken(t *testing.T) {
	const url = urlPrefix + "a"
	for _, c := range []struct {
		env        map[string]string
		line, want string
	}{
		{map[string]string{"CONCH_URL": url + ":0"}, "status", "CONCH_URL: invalid cluster URL: address 1 must be"},
		{map[string]string{"CONCH_ENDPOINTS": url + ":0"}, "status", "CONCH_ENDPOINTS: invalid cluster URL: address 1 must be"},
		{map[string]string{"CONCH_URL": url, "CONCH_ENDPOINTS": "b:7654"}, "status", "have no address in common"},
		{map[string]string{"CONCH_CREDENTIAL_FILE": url}, "status", "expected a file name"},
		{map[string]string{"CONCH_URL": url}, "auth issuer add ci", "--url is required"},
		{nil, "status --endpoints " + url, "set CONCH_URL instead"},
		{nil, "lock --endpoints=" + url + " a b", "set CONCH_URL instead"},
		{nil, "status " + url, "conch://"},
		{nil, "status -o json --timeout " + url, "--timeout"},
	} {
		got := executeWith(nil, c.env, strings.Fields(c.line)...)
		checkExit(t, c.line, got, app.ExitUsage, c.want)
		if strings.Contains(got.String(), urlSecret[:10]) {
			t.Errorf("conch %s printed the token: %v", c.line, got)
		}
	}
}

func TestNoFlagReadsURLVariable(t *testing.T) {
	app.VisitFlags(New().Commands(), func(f *pflag.Flag) {
		if app.EnvVarName(f) == "CONCH_URL" {
			t.Errorf("the flag --%s (%s) reads CONCH_URL, want another variable", f.Name, f.Usage)
		}
	})
}

func TestCronCheckRejectsTokenInWorldReadableFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "crontab")
	if err := os.WriteFile(file, []byte("CONCH_URL="+urlPrefix+"a\n# conch: a\n@daily true\n"), 0o640); err != nil {
		t.Fatal(err)
	}
	env := map[string]string{"TZ": "UTC"}
	checkExit(t, "cron --check of a private file", executeWith(nil, env, "cron", "--check", file), 0)
	if err := os.Chmod(file, 0o644); err != nil {
		t.Fatal(err)
	}
	checkExit(t, "cron --check of a public file", executeWith(nil, env, "cron", "--check", file), app.ExitUsage, "chmod o-r")
}
