package coordinator

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"storj.io/drpc/drpcconn"
	"storj.io/drpc/drpcmigrate"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/testkit/testnet"
)

// syncBuffer collects output for a later search, and is safe for concurrent use.
type syncBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (r *syncBuffer) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.text.Write(p)
}

func (r *syncBuffer) String() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.text.String()
}

// atNewestLevel waits until the cell is at the newest feature level.
func atNewestLevel(t *testing.T, s *Server) {
	t.Helper()
	eventually(t, "the newest feature level", func() bool {
		level := make(chan bool, 1)
		return s.defaultCell.loop.Group.Do(func() { level <- s.defaultCell.cell.Machine().Level() == machine.Newest }) == nil && <-level
	})
}

// changePermissions applies access control changes through the socket in the data directory, so it fails in virtual time.
func changePermissions(t *testing.T, s *Server, changes ...*api.RightsChange) {
	t.Helper()
	raw, err := DialSocket(t.Context(), s.cfg.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	conn := drpcconn.New(drpcmigrate.NewHeaderConn(raw, drpcmigrate.DRPCHeader))
	defer conn.Close()
	c := sendHello(t, conn)
	c.mustCall(&api.Request{Op: &api.Request_ChangeRights{ChangeRights: &api.ChangeRightsRequest{Changes: changes}}})
}

func credentialChange(identity string) *api.RightsChange {
	token := tokenOf(identity)
	hash := token.Hash()
	return &api.RightsChange{
		Item: &api.RightsItem{
			Item: &api.RightsItem_Credential{Credential: &api.RightsCredential{Id: token.ID(), Identity: identity, Hash: hash[:]}},
		},
	}
}

func grantChange(identity, role string) *api.RightsChange {
	return &api.RightsChange{Item: &api.RightsItem{Item: &api.RightsItem_Grant{Grant: &api.RightsGrant{Identity: identity, Role: role}}}}
}

func modeChange(m api.RightsMode) *api.RightsChange {
	return &api.RightsChange{Item: &api.RightsItem{Item: &api.RightsItem_Mode{Mode: m}}}
}

// TestHTTPPathsCheckBearerTokenAndLeakNoSecret checks that the HTTP paths of the client port are authorized, using only the
// Authorization header, and that no secret appears in a log, a metric or a backup.
func TestHTTPPathsCheckBearerTokenAndLeakNoSecret(t *testing.T) {
	log := &syncBuffer{}
	c := newTestCluster(t, 1, func(cfg *Config) { cfg.Log = log })
	waitStartup(t, c.nodes[0])
	atNewestLevel(t, c.nodes[0])
	changePermissions(t, c.nodes[0], credentialChange("root"), grantChange("root", "admin"),
		credentialChange("cron"), grantChange("cron", "client"), modeChange(api.RightsMode_RIGHTS_ON))
	secret := tokenOf("root").Reveal()
	seen := &bytes.Buffer{}
	ask := func(method, path, authorization, cookie string) (int, string) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), method, "http://"+c.addressOf(0)+path, strings.NewReader("{}"))
		if err != nil {
			t.Fatal(err)
		}
		if authorization != "" {
			req.Header.Set("Authorization", authorization)
		}
		if cookie != "" {
			req.Header.Set("Cookie", cookie)
		}
		resp, err := testnet.HTTPClient(t).Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		seen.Write(text)
		if how := resp.Header.Get("WWW-Authenticate"); (resp.StatusCode == 401) != strings.HasPrefix(how, "Bearer ") {
			t.Errorf("%s %s: got status %d with WWW-Authenticate %q, want a Bearer challenge with status 401 and with no other",
				method, path, resp.StatusCode, how)
		}
		return resp.StatusCode, string(text)
	}
	for _, x := range []struct {
		method, path, authorization string
		status                      int
	}{
		{"GET", "/metrics", "", 403},
		{"GET", "/metrics", "Bearer " + secret, 200},
		{"GET", "/metrics", "Bearer " + secret[:len(secret)-2] + "aa", 401},
		{"GET", "/metrics", "Basic " + secret, 401},
		{"GET", "/healthz", "", 200},
		{"GET", "/readyz", "", 200},
		{"POST", "/snapshot", "", 403},
		{"POST", "/snapshot", "Bearer " + tokenOf("cron").Reveal(), 403},
		{"POST", "/snapshot", "Bearer " + secret, 200},
		{"POST", "/conch.v1.Conch/ListLocks", "", 403},
		{"POST", "/conch.v1.Conch/ListLocks", "Bearer " + tokenOf("cron").Reveal(), 200},
		{"POST", "/text/conch.v1.Conch/ListRights", "Bearer " + tokenOf("cron").Reveal(), 403},
		{"POST", "/text/conch.v1.Conch/ListRights", "Bearer " + secret, 200},
		{"POST", "/conch.v1.Conch/WhoAmI", "", 200},
	} {
		if status, text := ask(x.method, x.path, x.authorization, ""); status != x.status {
			t.Errorf("%s %s with the Authorization header %.12q got status %d and the body %.200q, want status %d",
				x.method, x.path, x.authorization, status, text, x.status)
		}
	}
	if status, _ := ask("POST", "/conch.v1.Conch/ListLocks", "", "authorization="+secret+"; token="+secret); status != 403 {
		t.Errorf("a request with an access token in a cookie got status %d, want 403", status)
	}
	for what, text := range map[string]string{"the log": log.String(), "a response": seen.String()} {
		if strings.Contains(text, strings.Split(secret, "_")[2]) {
			t.Errorf("%s contains the secret of an access token, want the secret never to appear", what)
		}
	}
}

// TestOnlyValidClientCertificateAuthenticatesClient checks that a certificate from the client CA identifies a client, and that
// other certificates are rejected with a reason once access control is enabled.
func TestOnlyValidClientCertificateAuthenticatesClient(t *testing.T) {
	nodes, clients, strangers := newTestCA(t), newTestCA(t), newTestCA(t)
	serverCert, serverKey := nodes.signCertificate(t, &x509.Certificate{DNSNames: []string{"localhost"}})
	c := newTestCluster(t, 1, func(cfg *Config) {
		cfg.ClientTLS = staticTLS(&tls.Config{
			Certificates: []tls.Certificate{{Certificate: [][]byte{serverCert.Raw}, PrivateKey: serverKey}},
			ClientCAs:    clients.pool,
			ClientAuth:   tls.RequestClientCert,
		})
	})
	atNewestLevel(t, c.nodes[0])
	usage := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	spiffe, err := url.Parse("spiffe://example/cron")
	if err != nil {
		t.Fatal(err)
	}
	post := func(a *testCA, template *x509.Certificate, method, body string) (int, string) {
		t.Helper()
		cfg := &tls.Config{RootCAs: nodes.pool, ServerName: "localhost"}
		if a != nil {
			cert, key := a.signCertificate(t, template)
			pair := tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key}
			// Send the certificate even if the server does not ask for it.
			cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
		}
		client := &http.Client{Transport: &http.Transport{TLSClientConfig: cfg, DisableKeepAlives: true}, Timeout: 10 * time.Second}
		resp, err := client.Post("https://"+c.addressOf(0)+"/conch.v1.Conch/"+method, "application/json", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, string(text)
	}
	named := func(name string) *x509.Certificate {
		return &x509.Certificate{Subject: pkix.Name{CommonName: name}, ExtKeyUsage: usage}
	}
	enable := `{"changes":[{"item":{"grant":{"identity":"cert/ann","role":"admin"}}},{"item":{"mode":"RIGHTS_ON"}}]}`
	if status, text := post(clients, named("ann"), "ChangeRights", enable); status != 200 {
		t.Fatalf("enabling access control got %d %s, want status 200", status, text)
	}
	for _, x := range []struct {
		what     string
		by       *testCA
		template *x509.Certificate
		status   int
		want     string
	}{
		{"a common name", clients, named("ann"), 200, `"identity":"cert/ann"`},
		{"a URI", clients, &x509.Certificate{
			Subject: pkix.Name{CommonName: "ann"}, URIs: []*url.URL{spiffe}, ExtKeyUsage: usage,
		}, 200, `"identity":"cert/spiffe://example/cron"`},
		{"no name", clients, named(""), 401, "has no identity"},
		{"another CA", strangers, named("ann"), 401, "unknown authority"},
		{"a certificate for servers", clients, &x509.Certificate{
			Subject:     pkix.Name{CommonName: "ann"},
			ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		}, 401, "incompatible key usage"},
		{"none", nil, nil, 200, `"identity":"` + rbac.Anonymous + `"`},
	} {
		if status, text := post(x.by, x.template, "WhoAmI", "{}"); status != x.status || !strings.Contains(text, x.want) {
			t.Errorf("WhoAmI with a client certificate (case %q) got status %d and the body %s, want %d and %s in the body",
				x.what, status, text, x.status, x.want)
		}
	}
	block := `{"changes":[{"item":{"identity":{"name":"cert/bob","blocked":true}}}]}`
	if status, text := post(clients, named("ann"), "ChangeRights", block); status != 200 {
		t.Fatalf("blocking cert/bob got %d %s, want status 200", status, text)
	}
	if status, text := post(clients, named("bob"), "WhoAmI", "{}"); status != 401 || !strings.Contains(text, "blocked") {
		t.Errorf("WhoAmI with a blocked certificate got %d %s, want 401 with \"blocked\"", status, text)
	}
}
