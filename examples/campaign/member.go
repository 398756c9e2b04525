package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// requestTimeout limits the time that a member spends on one request.
const requestTimeout = 2 * time.Second

// member is one process of the service.
type member struct {
	client *sdk.Client
	name   string
	listen string
	out    io.Writer

	mu      sync.Mutex
	primary *primary // nil while the member is a standby
}

// serve serves HTTP and campaigns until ctx ends.
func (m *member) serve(ctx context.Context) error {
	listener, err := net.Listen("tcp", m.listen)
	if err != nil {
		return err
	}
	who := identity{Name: m.name, Address: listener.Addr().String()}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /next", m.handleNext)
	mux.HandleFunc("POST /handover", m.handleHandover)
	mux.HandleFunc("POST /number", m.handleNumber)
	mux.HandleFunc("GET /healthz", func(http.ResponseWriter, *http.Request) {})
	server := &http.Server{Handler: mux, ReadHeaderTimeout: requestTimeout}
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	fmt.Fprintf(m.out, "%s is campaigning, and listens on %s\n", m.name, who.Address)

	err = m.client.Lead(ctx, electionName, m.runAsPrimary, sdk.WithValue(who.campaignValue()))
	if ctx.Err() != nil {
		err = nil // a normal shutdown
	}
	_ = server.Close()
	if stopped := <-served; !errors.Is(stopped, http.ErrServerClosed) {
		err = errors.Join(err, stopped)
	}
	fmt.Fprintf(m.out, "%s stopped\n", m.name)
	return err
}

// runAsPrimary runs while the member is the leader.
func (m *member) runAsPrimary(ctx context.Context, token sdk.Token) error {
	l, _ := sdk.LeadershipOf(ctx)
	p, err := newPrimary(ctx, m.client, l)
	if err != nil {
		return err // returning resigns, and the member campaigns again
	}
	how := "no predecessor"
	if before := l.Predecessor(); before.Ended != "" {
		how = fmt.Sprintf("previous leadership (token %d): %s", before.Token, before.Ended)
	}
	fmt.Fprintf(m.out, "%s is the primary (token %d, term %d); %s; the last number was %d\n", m.name, token, l.Term(), how, p.last)
	m.setPrimary(p)
	<-ctx.Done()
	m.setPrimary(nil)
	fmt.Fprintf(m.out, "%s is no longer the primary: %v\n", m.name, context.Cause(ctx))
	return context.Cause(ctx)
}

func (m *member) setPrimary(p *primary) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.primary = p
}

// requirePrimary returns the member's primary state, or an error if the member is a standby.
func (m *member) requirePrimary() (*primary, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.primary == nil {
		return nil, fmt.Errorf("%s is %w", m.name, errNotPrimary)
	}
	return m.primary, nil
}

// handleNext responds with the next number, or with status 503 and the reason.
func (m *member) handleNext(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	p, err := m.requirePrimary()
	if err == nil {
		var n uint64
		n, err = p.issueNumber(ctx)
		if err == nil {
			fmt.Fprintln(w, n)
			return
		}
	}
	http.Error(w, err.Error(), http.StatusServiceUnavailable)
}

// handleNumber forwards a request to the primary. It is for clients behind a load balancer, which may reach any member.
func (m *member) handleNumber(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	who, err := currentPrimary(ctx, m.client)
	var answer []byte
	if err == nil {
		answer, err = httpPost(ctx, "http://"+who.Address+"/next")
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	_, _ = w.Write(answer) // if the client has disconnected, the number is skipped
}

// handleHandover hands the leadership over to the member named in the parameter "to".
func (m *member) handleHandover(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	if err := m.handOverTo(ctx, r.FormValue("to")); err != nil {
		code := http.StatusConflict
		if errors.Is(err, errNotPrimary) {
			code = http.StatusServiceUnavailable
		}
		http.Error(w, err.Error(), code)
	}
}

// handOverTo looks up the named candidate's session, and transfers the leadership to that session.
func (m *member) handOverTo(ctx context.Context, to string) error {
	p, err := m.requirePrimary()
	if err != nil {
		return err
	}
	e, err := m.client.ShowElection(ctx, electionName)
	if err != nil {
		return err
	}
	for _, c := range e.Candidates {
		if who, err := decodeIdentity(c.Value); err == nil && who.Name == to {
			return p.transferLeadership(ctx, c.Session)
		}
	}
	return fmt.Errorf("member %q is not among the %d waiting candidates", to, len(e.Candidates))
}
