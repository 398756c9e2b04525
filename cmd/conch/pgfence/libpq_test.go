package pgfence

import (
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

func mustLoad(t *testing.T, url string, env ...string) []*pgconn.Config {
	t.Helper()
	hosts, _, err := loadConfig(environment(append(env, "CONCH_FENCE_URL="+url)...))
	if err != nil {
		t.Fatalf("loadConfig of %s failed: %v", url, err)
	}
	return hosts
}

func TestClientParametersDoNotReachTheServer(t *testing.T) {
	for _, param := range []string{"keepalives=1", "gssencmode=prefer", "client_encoding=auto", "hostaddr=::1", "requiressl=0&"} {
		name, _, _ := strings.Cut(param, "=")
		params := mustLoad(t, "postgres://app:a?b@db/shop?search_path=app&"+param)[0].RuntimeParams
		if params[name] != "" || params["search_path"] != "app" {
			t.Errorf("with %s, the server gets %v, want search_path without %s", param, params, name)
		}
	}
}

func TestSecurityParametersAreEnforcedOrRejected(t *testing.T) {
	for _, param := range []string{"sslcrl=file", "sslcrldir=dir", "requirepeer=postgres", "gssencmode=require", "requiressl=1"} {
		name, value, _ := strings.Cut(param, "=")
		variable := "PG" + strings.ToUpper(name) + "=" + value
		const url = "postgres://db,%2Fsocket"
		mustLoad(t, url+"?"+name+"=", variable)
		for _, env := range [][]string{{"DATABASE_URL=" + url + "?" + param}, {"DATABASE_URL=" + url, variable}} {
			if err := CheckConfig(environment(env...)); !strings.Contains(fmt.Sprint(err), name) {
				t.Errorf("CheckConfig with %q returned %v, want an error that names %s", env, err, name)
			}
		}
	}
	for _, host := range mustLoad(t, "postgres://a,b?sslmode=require", "PGSSLMINPROTOCOLVERSION=TLSv1.3") {
		if got := host.TLSConfig.MinVersion; got != tls.VersionTLS13 {
			t.Errorf("the host %s needs %s, want TLS 1.3", host.Host, tls.VersionName(got))
		}
	}
}

func TestSecurityParametersOfAnotherTransportAreAccepted(t *testing.T) {
	for _, rest := range []string{"db?requirepeer=postgres", "db?sslmode=disable&sslcrl=file", "%2Fsocket?sslcrldir=dir"} {
		params := mustLoad(t, "postgres://"+rest)[0].RuntimeParams
		if params["requirepeer"]+params["sslcrl"]+params["sslcrldir"] != "" {
			t.Errorf("with %s, the server gets %v, want no parameter of the client", rest, params)
		}
	}
}

func TestEachHostHasItsOwnPasswordAddressAndCertificateName(t *testing.T) {
	file := filepath.Join(t.TempDir(), "passwords")
	if err := os.WriteFile(file, []byte("a:1:app:app:first\nb:2:app:app:second\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PGPASSFILE", file)
	t.Setenv("PGPASSWORD", "")
	t.Setenv("PGDATABASE", "")
	var got []string
	for _, host := range mustLoad(t, "postgres://app@a:1,b:2?sslmode=verify-full&hostaddr=127.0.0.1,::1") {
		addresses, _ := host.LookupFunc(t.Context(), host.Host)
		got = append(got, fmt.Sprintf("%s %s %s", host.TLSConfig.ServerName, addresses, host.Password))
	}
	if want := []string{"a [127.0.0.1] first", "b [::1] second"}; !slices.Equal(got, want) {
		t.Errorf("the hosts are %q, want %q", got, want)
	}
}
