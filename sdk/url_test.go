package sdk

import (
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
)

// The parts of a URL from clients/urls.txt.
const (
	urlKey    = "fPJ7GI0DT36KUjgDBLUaw8CJaeJ38hs1pgtI_EdmmXgHd1UQ247QQCk9msafdDDbun2t5jzpgimeBLedInhz0Q"
	urlToken  = "conch_aaaqeayeaudaocaj_bifqydiob4ibceqtcqkrmfyydenbwha5dypsaijcemsckjrhfauq_ym3xu4a"
	urlPrefix = "conch://" + urlKey + ":" + urlToken + "@"
)

// checkConnection compares the endpoints, the cell, the verified name and the credential of a configuration with want.
func checkConnection(t *testing.T, given Config, want string) {
	t.Helper()
	cfg, err := given.withDefaults()
	if err != nil {
		t.Fatal(err)
	}
	token, err := cfg.Credential(nil)
	if got := fmt.Sprintf("%v %s %s %s", cfg.Endpoints, cfg.Cell, cfg.GetTLS().ServerName, token); got != want || err != nil {
		t.Errorf("the client connects with %q (error %v), want %q", got, err, want)
	}
	if printed := fmt.Sprintf("%+v", cfg); strings.Contains(printed, urlToken) {
		t.Errorf("the printed configuration has the token: %s", printed)
	}
}

func TestFieldsOverrideURLWhichOverridesVariables(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("token", []byte("conch_file"), 0o600); err != nil {
		t.Fatal(err)
	}
	writeKeyPair(t, "client", "ann")
	fromEnv := func(entries ...string) Config {
		cfg, err := configWithEnv(t, entries...)
		if err != nil {
			t.Fatal(err)
		}
		return cfg
	}
	const url, all = urlPrefix + "a,b:2/team", "[a:7654 b:2] team conch.invalid " + urlToken
	checkConnection(t, fromEnv("URL="+url+"\n", "ENDPOINTS=b:2", "CELL=x", "CACERT=missing", "CREDENTIAL_FILE=token"), all)
	checkConnection(t, fromEnv("URL="+url, "CERT=client.pem", "KEY=client.key"), all)
	checkConnection(t, fromEnv("ENDPOINTS="+url), all)
	checkConnection(t, fromEnv("URL=conch://a", "CELL=x", "CREDENTIAL_FILE=token"), "[a:7654] x  conch_file")
	for _, cfg := range []Config{fromEnv("URL=" + url), {Endpoints: []string{url}}, {Endpoints: strings.Split(url, ",")}} {
		checkConnection(t, cfg, all)
		cfg.Cell, cfg.TLS, cfg.CredentialFile = "y", &tls.Config{ServerName: "own"}, "token"
		checkConnection(t, cfg, "[a:7654 b:2] y own conch_file")
	}
}

func TestErrorAboutURLOmitsTheToken(t *testing.T) {
	_, malformed := configWithEnv(t, "URL="+urlPrefix)
	_, conflict := configWithEnv(t, "URL="+urlPrefix+"a", "ENDPOINTS=b:7654")
	_, argument := Dial(t.Context(), Config{Endpoints: []string{urlPrefix + "a:0"}})
	for want, err := range map[string]error{
		"CONCH_URL: invalid cluster URL: it ends before": malformed, "have no address in common": conflict, "address 1 must be": argument,
	} {
		if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("got the error %v, want ErrInvalid with %q", err, want)
		}
		if strings.Contains(fmt.Sprint(err), "conch_") {
			t.Errorf("the error %q contains the token", err)
		}
	}
}

func TestOnlyTokenIsReadFromCredentialFile(t *testing.T) {
	cfg := Config{CredentialFile: t.TempDir() + "/token"}
	for text, isToken := range map[string]bool{urlToken: true, "eyJh.eyJz.c2-_": true, "hunter2": false, urlPrefix + "a": false} {
		if err := os.WriteFile(cfg.CredentialFile, []byte(text+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := cfg.Credential(nil)
		if isToken && got != text {
			t.Errorf("the credential is %q (error %v), want %q", got, err, text)
		}
		if !isToken && !strings.HasSuffix(fmt.Sprint(err), "token contains neither an access token nor a JWT") {
			t.Errorf("a file with %q yields %q and the error %v, want an error about its form", text, got, err)
		}
	}
}
