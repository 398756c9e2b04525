//go:build linux

package e2e

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conch-lock/conch/internal/clusterurl"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/testenv"
)

// This file has the procedures of a sequence that create and end URLs, and the lock holders that use these URLs.

// Clients and readers get their role under ownPath. Only administrators may use otherPath.
const (
	ownPath   = "own"
	otherPath = "other"
)

// sequenceURL is a URL that was handed out.
type sequenceURL struct {
	clusterurl.URL
	identity, role string
	tokenID        string
	secret         string // the cluster's secret when the URL was created
	isTokenValid   bool
	holder         *sequenceHolder // nil for a reader, and after the URL has ended
}

// sequenceHolder holds a lock for as long as its URL works.
type sequenceHolder struct {
	client *sdk.Client
	name   string
	lock   *sdk.Lock
}

// endOf returns the error that the manual predicts for a URL, or "" if the URL must work.
func (s *sequence) endOf(u *sequenceURL) string {
	reachable := slices.Concat(s.endpoints(), s.proxies)
	switch {
	case !slices.ContainsFunc(u.Endpoints, func(e string) bool { return slices.Contains(reachable, e) }):
		return "connection refused"
	case !strings.Contains(s.secretFile, u.secret):
		return clusterurl.ErrWrongKey.Error()
	case !u.isTokenValid:
		return "invalid, expired or revoked"
	}
	return ""
}

func (s *sequence) workingURLs() []*sequenceURL {
	return slices.DeleteFunc(slices.Clone(s.urls), func(u *sequenceURL) bool { return s.endOf(u) != "" })
}

// operator is a place and a credential for administrative commands.
type operator struct {
	description string
	env         []string
	url         *sequenceURL // nil unless the credential is a URL
}

func asOwnerOf(m *sequenceMachine) operator {
	return operator{description: "on " + m.name, env: []string{"CONCH_CONFIG=" + m.dir + "/conch.toml"}}
}

func asUserOf(u *sequenceURL) operator {
	return operator{description: "with the URL of " + u.identity, env: []string{"CONCH_URL=" + u.Text()}, url: u}
}

func (s *sequence) onNode() operator { return asOwnerOf(pick(s, s.machines)) }

// onWorkstation uses the oldest administrator's URL that works.
func (s *sequence) onWorkstation() operator {
	for _, u := range s.workingURLs() {
		if u.role == "admin" {
			return asUserOf(u)
		}
	}
	return asUserOf(s.createURL(s.onNode(), "admin", nil))
}

func (s *sequence) runAs(o operator, args ...string) commandResult {
	return runConch(timeoutContext(s.t, time.Minute), s.dir, o.env, args...)
}

func (s *sequence) mustRunAs(o operator, args ...string) string {
	got := s.runAs(o, args...)
	if got.code != 0 {
		s.t.Fatalf("conch %s %s gives %v, want success", strings.Join(args, " "), o.description, got)
	}
	return got.out
}

// createURL creates an identity and its URL. Without hosts, the URL must name all members.
func (s *sequence) createURL(o operator, role string, hosts []string) *sequenceURL {
	u := &sequenceURL{identity: fmt.Sprint(role, len(s.urls)), role: role, secret: s.secret, isTokenValid: true}
	if role != "admin" {
		u.identity = ownPath + "/" + u.identity
	}
	args := []string{"access", u.identity, "--role", role}
	if hosts == nil {
		hosts = slices.Sorted(slices.Values(s.endpoints()))
	} else {
		args = append(args, "--hosts", strings.Join(hosts, ","))
	}
	s.note("%s, %s", strings.Join(args, " "), o.description)
	var printed struct{ URL, ID string }
	must(s.t, json.Unmarshal([]byte(s.mustRunAs(o, append(args, "-o", "json")...)), &printed))
	url, err := clusterurl.Parse(printed.URL)
	must(s.t, err)
	if !slices.Equal(url.Endpoints, hosts) {
		s.t.Fatalf("the URL of %s names %v, want %v", u.identity, url.Endpoints, hosts)
	}
	u.URL, u.tokenID = url, printed.ID
	s.urls = append(s.urls, u)
	return u
}

func (s *sequence) createAnyURL(o operator) {
	s.createURL(o, pick(s, []string{"client", "reader", "admin"}), nil)
}

// createURLWithSecret also shows that the current secret passes the request with which checkSecrets tries the wrong secrets.
func (s *sequence) createURLWithSecret() {
	env := []string{"CONCH_SECRET=" + s.secretFile, "CONCH_ENDPOINTS=" + pick(s, slices.Concat(s.endpoints(), s.proxies))}
	s.createAnyURL(operator{description: "with the secret", env: env})
	if status, err := s.requestMetrics(s.machines[0], s.secret); status != http.StatusOK {
		s.t.Errorf("the client port gives the status %d and error %v for the current secret, want 200", status, err)
	}
}

// askForHigherRole asks for a URL that would also raise the permissions of an identity's earlier URL.
func (s *sequence) askForHigherRole() {
	u := pick(s, slices.DeleteFunc(s.workingURLs(), func(u *sequenceURL) bool { return u.role == "admin" }))
	s.note("for %s", u.identity)
	got := s.runAs(s.onWorkstation(), "access", u.identity, "--role", "admin")
	if want := "already has a credential"; got.code == 0 || !strings.Contains(got.errors, want) {
		s.t.Errorf("conch access %s --role admin ends with exit code %d and %q, want the error %q", u.identity, got.code, got.errors, want)
	}
}

func (s *sequence) revokeURL(o operator) {
	u := pick(s, slices.DeleteFunc(s.workingURLs(), func(u *sequenceURL) bool { return u == o.url }))
	s.note("of %s, %s", u.identity, o.description)
	u.isTokenValid = false
	s.releaseEndedURLs()
	s.mustRunAs(o, "auth", "credential", "revoke", u.tokenID)
}

// addProxy starts a load balancer for all members, and hands out a URL that names only the load balancer.
func (s *sequence) addProxy(selectsByName bool) {
	address := startTCPProxy(s.t, selectsByName, func() (conn net.Conn, err error) {
		endpoints := s.endpoints()
		for _, i := range rand.Perm(len(endpoints)) {
			conn, err = net.Dial("tcp", endpoints[i])
			if err == nil {
				break
			}
		}
		return conn, err
	})
	s.proxies = append(s.proxies, address)
	s.createURL(s.onNode(), "client", []string{address})
}

// startHolders acquires a lock with every working URL that may, and has none.
func (s *sequence) startHolders() {
	for _, u := range s.workingURLs() {
		if u.holder != nil || u.role == "reader" {
			continue
		}
		ctx := timeoutContext(s.t, time.Minute)
		client, err := sdk.Dial(ctx, sdk.Config{Endpoints: []string{u.Text()}})
		must(s.t, err)
		// The name is new, because a restore keeps the locks of its backup unavailable for a TTL.
		u.holder = &sequenceHolder{client: client, name: fmt.Sprint(ownPath, "/held/", u.tokenID, "/", len(s.steps))}
		session, err := client.NewSession(ctx, sdk.WithTTL(testenv.Timeout))
		must(s.t, err)
		u.holder.lock, err = session.Lock(ctx, u.holder.name)
		must(s.t, err)
	}
}

// releaseEndedURLs stops the holders whose URLs the model has ended. A procedure calls it before it changes the cluster.
func (s *sequence) releaseEndedURLs() {
	for _, u := range s.urls {
		if u.holder != nil && s.endOf(u) != "" {
			must(s.t, u.holder.lock.Unlock(timeoutContext(s.t, time.Minute)))
			must(s.t, u.holder.client.Close())
			u.holder = nil
		}
	}
}

// awaitLossOfAllLocks waits until every holder has learned of a restore.
func (s *sequence) awaitLossOfAllLocks() {
	for _, u := range s.urls {
		if u.holder != nil {
			mustReceive(s.t, "the loss of the lock of "+u.identity, u.holder.lock.Context().Done())
		}
	}
	s.closeHolders()
}

func (s *sequence) closeHolders() {
	var closing sync.WaitGroup
	for _, u := range s.urls {
		if h := u.holder; h != nil {
			closing.Go(func() { _ = h.client.Close() }) // After a failure or a restore, the release can fail.
			u.holder = nil
		}
	}
	closing.Wait()
}
