package pgfence

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func environment(entries ...string) Getenv {
	return func(name string) (string, bool) {
		for _, entry := range entries {
			if value, ok := strings.CutPrefix(entry, name+"="); ok {
				return value, true
			}
		}
		return "", false
	}
}

func TestConfigPrefersFenceURLThenDatabaseURLThenPGHOST(t *testing.T) {
	t.Setenv("PGHOST", "third")
	for _, c := range []struct {
		env  []string
		want string
	}{
		{[]string{"CONCH_FENCE_URL=postgres://first/db", "DATABASE_URL=postgres://second/db"}, "first"},
		{[]string{"CONCH_FENCE_URL=", "DATABASE_URL=postgresql://second/db"}, "second"},
		{[]string{"DATABASE_URL=postgresql+asyncpg://app:p%40ss@second/db\r"}, "second"},
		{[]string{"DATABASE_URL=mysql://second/db"}, "third"},
		{nil, "third"},
	} {
		hosts, _, err := loadConfig(environment(c.env...))
		if err != nil {
			t.Errorf("loadConfig with %q failed: %v", c.env, err)
		} else if hosts[0].Host != c.want {
			t.Errorf("loadConfig with %q chose the host %s, want %s", c.env, hosts[0].Host, c.want)
		}
	}
}

func TestInvalidURLIsExplainedWithoutItsPassword(t *testing.T) {
	const form = "must be postgresql://USER:PASSWORD@"
	for url, want := range map[string]string{
		"postgres://app:SECRET%zz@db/app":                        form,
		"postgres://app:a@SECRET@db/app":                         form,
		"postgres://app:12/SECRET@db/app":                        form,
		"postgres://app:SECRET/app":                              form,
		"postgres://db/app?password=a&SECRET":                    form,
		"postgres://db?password=a@SECRET":                        form,
		"postgre://app:SECRET@db/app?sslmode=require":            form,
		"host=db password=a SECRET":                              form,
		"postgres://app:SECRET@db/app?sslmode=maybe":             "sslmode is invalid",
		"postgres://app:SECRET@db/app?sslrootcert=/missing/root": "/missing/root",
	} {
		got := fmt.Sprint(CheckConfig(environment("CONCH_FENCE_URL=" + url)))
		if !strings.Contains(got, want) {
			t.Errorf("CheckConfig of %s returned %q, want %q in the error", url, got, want)
		}
		if strings.Contains(got, "SECRET") {
			t.Errorf("CheckConfig of %s returned %q, want the password SECRET hidden", url, got)
		}
	}
}

// FuzzPasswordStaysSecret puts unencoded text around a password. The password must reach neither the error nor a setting that the
// errors of a connection quote.
func FuzzPasswordStaysSecret(f *testing.F) {
	for _, text := range []string{"", "@", "1/", "?a=", "%", "[", " ", ",", "#", "\n@"} {
		f.Add(text, "")
		f.Add("", text)
	}
	f.Fuzz(func(t *testing.T, before, after string) {
		config, err := parseURL("postgres://app:" + before + "SECRET" + after + "@db/app")
		printable := fmt.Sprint(err)
		if err == nil {
			printable = fmt.Sprint(config.Host, config.User, config.Database, config.RuntimeParams)
		}
		if strings.Contains(printable, "SECRET") {
			t.Errorf("the error or the connection settings print as %q, want the password SECRET hidden", printable)
		}
	})
}

func TestNestedFenceAppendsItsTokenToThoseOfEnclosingLocks(t *testing.T) {
	longest := strings.Repeat("1,", 25) + "10"
	for _, c := range []struct{ outer, cell, want, wantError string }{
		{"", "", "7", ""},
		{"3,5", "a", "3,5,7", ""},
		{longest, "a", longest + ",7", ""},
		{longest + "0", "a", "", "exceeds 60 bytes"},
		{"3", "b", "", `under the --fence of cell "b"`},
		{"3 -c role=admin", "a", "", "must be fencing tokens"},
	} {
		got, err := joinTokens(environment("CONCH_FENCE_TOKENS="+c.outer, "CONCH_FENCE_CELL="+c.cell), Holder{Cell: "a", Token: 7})
		if got != c.want || !strings.Contains(fmt.Sprint(err), c.wantError) {
			want := fmt.Sprintf("the tokens %q", c.want)
			if c.wantError != "" {
				want = fmt.Sprintf("no tokens and %q in the error", c.wantError)
			}
			t.Errorf("under the tokens %q, joinTokens = %q, error %v, want %s", c.outer, got, err, want)
		}
	}
}

func TestCommandEnvUpdatesTokenInPGOPTIONSAndKeepsOtherOptions(t *testing.T) {
	for _, c := range []struct {
		options        string
		acceptsOptions bool
		want           []string
	}{
		{"", true, []string{"PGOPTIONS=-c conch.token=3,7"}},
		{"-c search_path=app -c conch.token=3", true, []string{"PGOPTIONS=-c search_path=app -c conch.token=3,7"}},
		{"-c conch.token=3", false, []string{"PGOPTIONS="}},
		{"", false, nil},
	} {
		got := commandEnv(environment("PGOPTIONS="+c.options), "a", "3,7", c.acceptsOptions)
		want := append([]string{"CONCH_FENCE_TOKENS=3,7", "CONCH_FENCE_CELL=a", "PGAPPNAME=conch:3,7"}, c.want...)
		if !slices.Equal(got, want) {
			t.Errorf("with PGOPTIONS=%s, the command's environment is %q, want %q", c.options, got, want)
		}
	}
}
