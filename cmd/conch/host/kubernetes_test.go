package host

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/fstest"
)

func TestSigningKeysComeFromOwnAPIServerWithCurrentToken(t *testing.T) {
	const issuer, keys = "https://kubernetes.default.svc.cluster.local", `{"keys":[]}`
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch token := r.Header.Get("Authorization"); {
		case r.URL.Path == "/elsewhere":
			t.Error("the node followed a URL from a response, want it to send its token only to the fixed paths")
		case token == "Bearer redirected":
			http.Redirect(w, r, "/elsewhere", http.StatusFound)
		case token != "Bearer valid":
			w.WriteHeader(http.StatusUnauthorized)
		case r.URL.Path == "/openid/v1/jwks":
			fmt.Fprint(w, keys)
		default:
			fmt.Fprintf(w, `{"issuer": %q, "jwks_uri": "https://%s/elsewhere"}`, issuer, r.Host)
		}
	}))
	defer server.Close()
	root := fstest.MapFS{
		serviceAccountDir + "ca.crt": {Data: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})},
	}
	api := kubernetesAPI{rootFS: root}
	_, err := api.issuerKeySources(issuer)
	expectError(t, "outside a pod", err, "only in a pod")
	api.host, api.port, _ = strings.Cut(server.Listener.Addr().String(), ":")
	_, err = api.issuerKeySources(issuer)
	expectError(t, "without a token", err, "automountServiceAccountToken")

	tokenFile := &fstest.MapFile{}
	root[serviceAccountDir+"token"] = tokenFile
	if sources, err := api.issuerKeySources(""); len(sources) != 0 || err != nil {
		t.Errorf("without the flag, the node has %d key sources and the error %v, want neither", len(sources), err)
	}
	for _, x := range []struct{ flag, token, failure string }{
		{issuer, "valid", ""}, {issuer, "expired", "401"}, {issuer, "redirected", "302"}, {issuer + "/", "valid", "API server's issuer is"},
	} {
		sources, err := api.issuerKeySources(x.flag)
		if err != nil {
			t.Fatal(err)
		}
		tokenFile.Data = []byte(x.token)
		got, err := sources[x.flag](t.Context())
		expectError(t, x.flag+" with the token "+x.token, err, x.failure)
		if err == nil && string(got) != keys {
			t.Errorf("the key source returned %q, want %q", got, keys)
		}
	}
}
