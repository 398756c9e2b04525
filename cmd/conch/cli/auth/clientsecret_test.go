package auth

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestClientSecretFileHasSecretOrGooglesJSON(t *testing.T) {
	const secret = "GOCSPX-1"
	for _, x := range []struct{ content, wantError string }{
		{secret, ""},
		{secret + "\n", ""},
		{"\ufeff" + secret + "\r\n", ""},
		{`{"installed":{"client_id":"conch","client_secret":"GOCSPX-1","redirect_uris":["http://localhost"]}}`, ""},
		{"{\n  \"web\": {\n    \"client_id\": \"conch\",\n    \"client_secret\": \"GOCSPX-1\"\n  }\n}\n", ""},
		{`{"installed":{"client_id":"other","client_secret":"GOCSPX-1"}}`, `is for the client "other"`},
		{`{"installed":{"client_id":"conch"}}`, "with a secret"},
		{`{"installed":{"client_id":"conch","client_secret":"GOCSPX-1`, "is not the JSON file"},
		{`{"type":"service_account","private_key":"GOCSPX-1"}`, "is not the JSON file"},
		{"conch\n" + secret, "on a single line"},
		{"", "on a single line"},
	} {
		path := filepath.Join(t.TempDir(), "client")
		if err := os.WriteFile(path, []byte(x.content), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := readClientSecret(path, "conch")
		switch message := fmt.Sprint(err); {
		case x.wantError == "" && got != secret:
			t.Errorf("the file %q gave the secret %q and the error %v, want %q", x.content, got, err, secret)
		case !strings.Contains(message, x.wantError) || strings.Contains(message, secret):
			t.Errorf("the file %q gave the error %v, want one with %q and without the secret", x.content, err, x.wantError)
		}
	}
}
