package sdk

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"math/big"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// configWithEnv calls ConfigFromEnv with only the given NAME=VALUE entries. The names lack their prefix CONCH_.
func configWithEnv(t *testing.T, entries ...string) (Config, error) {
	t.Helper()
	for name := range strings.FieldsSeq("URL ENDPOINTS CELL CREDENTIAL_FILE INSECURE CACERT CERT KEY TLS_KEY") {
		t.Setenv("CONCH_"+name, "")
	}
	for _, entry := range entries {
		name, value, _ := strings.Cut(entry, "=")
		t.Setenv("CONCH_"+name, value)
	}
	return ConfigFromEnv()
}

// writeKeyPair writes a self-signed certificate for a common name to FILE.pem, and its key to FILE.key.
func writeKeyPair(t *testing.T, file, commonName string) {
	t.Helper()
	public, private, keyErr := ed25519.GenerateKey(nil)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: commonName}}
	cert, certErr := x509.CreateCertificate(rand.Reader, template, template, public, private)
	key, marshalErr := x509.MarshalPKCS8PrivateKey(private)
	err := errors.Join(keyErr, certErr, marshalErr,
		os.WriteFile(file+".pem", append([]byte("\ufeff"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})...), 0o600),
		os.WriteFile(file+".key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600))
	if err != nil {
		t.Fatal(err)
	}
}

func TestConfigFromEnvReadsVariables(t *testing.T) {
	local, two := []string{"127.0.0.1:7654"}, []string{"a:1", "[::1]:2"}
	for entry, want := range map[string]Config{
		"ENDPOINTS=":                           {Endpoints: local},
		"ENDPOINTS=a:1,[::1]:2":                {Endpoints: two},
		"ENDPOINTS=\"a:1; [::1]:2,\"\r":        {Endpoints: two},
		"ENDPOINTS=HTTP://a:1/ http://[::1]:2": {Endpoints: two},
		"CELL= billing ":                       {Endpoints: local, Cell: "billing"},
		"CREDENTIAL_FILE=app.token":            {Endpoints: local, CredentialFile: "app.token"},
		"INSECURE=Yes":                         {Endpoints: local, PlainCredential: true},
		"INSECURE=0":                           {Endpoints: local},
		"KEY=config/limit":                     {Endpoints: local}, // conch kv watch sets the changed key.
	} {
		if got, err := configWithEnv(t, entry); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("with %q, ConfigFromEnv returned %+v and the error %v, want %+v and no error", entry, got, err, want)
		}
	}
}

func TestConfigFromEnvNamesTheInvalidVariable(t *testing.T) {
	t.Chdir(t.TempDir())
	writeKeyPair(t, "ann", "ann")
	writeKeyPair(t, "bob", "bob")
	if _, err := configWithEnv(t, "ENDPOINTS=https://a:1", "CACERT=bob.pem", "CERT=ann.pem", "KEY=ann.key"); err != nil {
		t.Fatal(err)
	}
	for entries, want := range map[string]string{
		"ENDPOINTS=a":                       `CONCH_ENDPOINTS: invalid endpoint "a": must be host:port`,
		"ENDPOINTS=a:65536":                 `invalid endpoint "a:65536"`,
		"ENDPOINTS=tcp://a:1":               `invalid endpoint "tcp://a:1"`,
		"ENDPOINTS=,":                       "lists no endpoint",
		"ENDPOINTS=https://a:1":             "https:// requires CONCH_CACERT",
		"CACERT=missing.pem":                "CONCH_CACERT: open missing.pem",
		"CACERT=ann.key":                    "CONCH_CACERT: ann.key contains no PEM certificate",
		"CERT=ann.pem":                      "CONCH_CERT requires CONCH_KEY",
		"CERT=ann.pem TLS_KEY=bob.key":      "CONCH_CERT and CONCH_TLS_KEY: tls: private key does not match",
		"CERT=ann.pem KEY=-----BEGIN-----x": "CONCH_KEY: expected a file name",
	} {
		_, err := configWithEnv(t, strings.Fields(entries)...)
		if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("with %s, ConfigFromEnv returned the error %v, want ErrInvalid with %q", entries, err, want)
		}
	}
}

func TestConfigFromEnvReloadsRenewedCertificates(t *testing.T) {
	t.Chdir(t.TempDir())
	writeKeyPair(t, "client", "first")
	cfg, err := configWithEnv(t, "CERT=client.pem", "TLS_KEY=client.key", "KEY=config/limit")
	if err != nil {
		t.Fatal(err)
	}
	wantName := func(want string) {
		t.Helper()
		if got := cfg.GetTLS().Certificates[0].Leaf.Subject.CommonName; got != want {
			t.Errorf("the client presents the certificate %q, want %q", got, want)
		}
	}
	wantName("first")
	writeKeyPair(t, "client", "renewed")
	wantName("renewed")
	if err := os.Remove("client.key"); err != nil {
		t.Fatal(err)
	}
	wantName("renewed")
}

func FuzzParseEndpoints(f *testing.F) {
	f.Add(`"https://a:1/"; [::1]:2,`)
	f.Fuzz(func(t *testing.T, list string) {
		first, err := parseEndpoints(list)
		if err != nil {
			return
		}
		if second, err := parseEndpoints(strings.Join(first, ",")); err != nil || !slices.Equal(first, second) {
			t.Errorf("%q parses as %q, but parsing that again gives %q and the error %v, want the same endpoints and no error",
				list, first, second, err)
		}
	})
}
