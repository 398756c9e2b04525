//go:build linux

package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/internal/clusterurl"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/admin"
)

// check compares the cluster with the model. The checks run concurrently, because a URL that has ended fails only after a timeout.
func (s *sequence) check() {
	var checks sync.WaitGroup
	start := func(subject string, check func() error) {
		checks.Go(func() {
			if err := check(); err != nil {
				s.t.Errorf("the check of %s has failed: %v", subject, err)
			}
		})
	}
	for _, u := range s.urls {
		if end := s.endOf(u); end != "" {
			start("the ended URL of "+u.identity, func() error { return s.checkEnded(u, end) })
		} else {
			start("the URL of "+u.identity, func() error { return s.checkWorking(u) })
		}
	}
	for _, m := range s.machines {
		start("the settings of "+m.String(), func() error { return s.checkSettings(m) })
		start("a client without a token at "+m.String(), func() error { return s.checkAnonymous(m) })
		start("the secrets that "+m.String()+" accepts", func() error { return s.checkSecrets(m) })
	}
	start("the cluster", s.checkCluster)
	checks.Wait()
}

// use runs the ordinary command of a URL's role.
func (s *sequence) use(u *sequenceURL, flags ...string) commandResult {
	if u.role == "reader" {
		return s.runAs(asUserOf(u), append(flags, "kv", "get", ownPath+"/key")...)
	}
	return s.runAs(asUserOf(u), append(flags, "lock", fmt.Sprint(ownPath, "/", u.tokenID), "--", "true")...)
}

func (s *sequence) checkEnded(u *sequenceURL, want string) error {
	var got commandResult
	for timeout := 200 * time.Millisecond; timeout < time.Minute; timeout *= 2 { // A busy machine can time out before it sees the cause.
		got = s.use(u, "--timeout="+timeout.String())
		if got.code == 0 {
			break
		}
		if strings.Contains(got.errors, want) {
			return nil
		}
	}
	return fmt.Errorf("its command gives %v, want the error %q", got, want)
}

func (s *sequence) checkWorking(u *sequenceURL) error {
	if err := s.use(u).err(); err != nil {
		return err
	}
	return errors.Join(s.checkPermissions(u.URL, u.role), s.checkHolder(u.holder))
}

// checkHolder asks over the holder's own connection, because a holder that cannot reconnect would notice only after its long TTL.
func (s *sequence) checkHolder(h *sequenceHolder) error {
	if h == nil {
		return nil
	}
	got, err := h.client.CheckToken(timeoutContext(s.t, time.Minute), h.name, h.lock.Token())
	if err != nil || !got.Current {
		return fmt.Errorf("the check of its holder's token gives %+v and error %v, want a current token", got, err)
	}
	return h.lock.Context().Err()
}

// checkPermissions checks that a URL has the permissions of a role, and no others. The role "" has none.
func (s *sequence) checkPermissions(url clusterurl.URL, role string) error {
	ctx := timeoutContext(s.t, time.Minute)
	client, err := sdk.Dial(ctx, sdk.Config{Endpoints: []string{url.Text()}})
	if err != nil {
		return err
	}
	defer client.Close()
	var wrong []error
	expect := func(action string, isAllowed bool, err error) {
		isDenied := errors.Is(err, sdk.ErrPermissionDenied) || errors.Is(err, sdk.ErrUnauthenticated)
		if (isAllowed && err != nil) || (!isAllowed && !isDenied) {
			wrong = append(wrong, fmt.Errorf("%s gives the error %v, want %s", action, err, choose(isAllowed, "none", "a denial")))
		}
	}
	// A transaction without a session is not repeated after a change of the leader, which a busy machine can cause.
	write := func(key string) error {
		for {
			if _, err := client.Put(ctx, key, nil); !errors.Is(err, sdk.ErrUnknownOutcome) || ctx.Err() != nil {
				return err
			}
		}
	}
	expect("a read under its path", role != "", errorOf(client.Get(ctx, ownPath+"/key")))
	expect("a write under its path", role == "client" || role == "admin", write(ownPath+"/written"))
	expect("a read outside its path", role == "admin", errorOf(client.Get(ctx, otherPath+"/key")))
	expect("a write outside its path", role == "admin", write(otherPath+"/written"))
	if role != "admin" {
		_, _, change := admin.NewCredential(ownPath+"/extra", 0)
		expect("the creation of a token", false, admin.New(client).ChangeRights(ctx, change))
	}
	return errors.Join(wrong...)
}

func (s *sequence) checkAnonymous(m *sequenceMachine) error {
	secret, err := certificates.ParseSecret(s.secret)
	if err != nil {
		return err
	}
	return s.checkPermissions(clusterurl.URL{Key: secret.ClusterKey(), Endpoints: []string{s.clientAddress(m)}}, "")
}

// checkSecrets checks that only the current secret opens a node's peer port, and that no other secret opens its client port.
func (s *sequence) checkSecrets(m *sequenceMachine) error {
	if !pollUntil(s.t.Context(), func() bool { return s.askMembers(m, s.secret) == nil }) {
		return fmt.Errorf("the peer port gives the error %v for the current secret, want the members", s.askMembers(m, s.secret))
	}
	for i, text := range s.wrongSecrets {
		if s.askMembers(m, text) == nil {
			return fmt.Errorf("the peer port lists the members for wrong secret %d, want a rejection", i)
		}
		if status, err := s.requestMetrics(m, text); status != http.StatusUnauthorized && status != http.StatusForbidden {
			return fmt.Errorf("the client port gives the status %d and error %v for wrong secret %d, want a denial", status, err, i)
		}
	}
	return nil
}

// askMembers contacts a peer port with a node certificate from a secret. It accepts any server, so that the node decides.
func (s *sequence) askMembers(m *sequenceMachine, text string) error {
	secret, err := certificates.ParseSecret(text)
	if err != nil {
		return err
	}
	issued, err := secret.IssueNode("conch", "n9", nil)
	if err != nil {
		return err
	}
	certificate, err := tls.X509KeyPair(issued.Chain, issued.Key)
	if err != nil {
		return err
	}
	cfg := &tls.Config{
		InsecureSkipVerify:   true,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &certificate, nil },
	}
	return errorOf(coordinator.QueryMembers(s.t.Context(), cfg, "conch", s.peerAddress(m)))
}

// requestMetrics sends a request with the proof of a secret, and returns the HTTP status. It accepts any server, so that the node decides.
func (s *sequence) requestMetrics(m *sequenceMachine, text string) (int, error) {
	secret, err := certificates.ParseSecret(text)
	if err != nil {
		return 0, err
	}
	cfg, err := secret.ProofConfig()
	if err != nil {
		return 0, err
	}
	cfg.InsecureSkipVerify, cfg.VerifyConnection, cfg.NextProtos = true, nil, append(cfg.NextProtos, "http/1.1")
	client := http.Client{Transport: &http.Transport{TLSClientConfig: cfg, DisableKeepAlives: true}, Timeout: time.Minute}
	response, err := client.Get("https://" + s.clientAddress(m) + "/metrics")
	if err != nil {
		return 0, err
	}
	return response.StatusCode, response.Body.Close()
}

// checkSettings checks that a node still has the operator's edits, and shows a browser the operator's certificate.
func (s *sequence) checkSettings(m *sequenceMachine) error {
	text := fileText(s.dir, m.dir, "conch.toml")
	for _, line := range m.edits {
		if !strings.Contains(text, line) {
			return fmt.Errorf("the file is %q, want the operator's line %q in it", text, line)
		}
	}
	if !m.hasCertificate {
		return nil
	}
	browser := &tls.Config{ServerName: browserHost, RootCAs: x509.NewCertPool()}
	browser.RootCAs.AppendCertsFromPEM([]byte(fileText(s.dir, "public-ca.pem")))
	conn, err := tls.Dial("tcp", s.clientAddress(m), browser)
	if err != nil {
		return fmt.Errorf("a browser gets the error %w, want the operator's certificate", err)
	}
	return conn.Close()
}

// checkCluster checks the members and the cluster's setting.
func (s *sequence) checkCluster() error {
	owner := asOwnerOf(s.machines[0])
	members := s.runAs(owner, "members", "ls")
	if count := strings.Count(members.out, fmt.Sprint(":", s.ports[1])); count != len(s.machines) {
		return fmt.Errorf("conch members ls gives %v, want the members %v", members, s.machines)
	}
	for _, m := range s.machines {
		if !strings.Contains(members.out, s.peerAddress(m)) {
			return fmt.Errorf("conch members ls gives %v, want the member %v", members, m)
		}
	}
	settings := s.runAs(owner, "settings")
	if want := fmt.Sprintf(" %dh", s.historyHours); !strings.Contains(settings.out, want) {
		return fmt.Errorf("conch settings gives %v, want a history age of%s", settings, want)
	}
	return nil
}
