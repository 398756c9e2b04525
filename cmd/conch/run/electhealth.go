package run

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

// Health holds the flags of conch elect that concern health checks.
type Health struct {
	Listen string // the address on which to serve /leader; empty for none
	Cmd    string // the shell command that checks the candidate's health; empty for none

	Interval, Timeout time.Duration
	Failures          int
}

const (
	// healthRequestTimeout limits each connection to --listen-health, which serves a single request.
	healthRequestTimeout = 5 * time.Second
	// maxHealthHeaderBytes limits the header of such a request.
	maxHealthHeaderBytes = 16 << 10
	// healthKillTimeout limits the wait for a killed check, which may be stuck in the kernel.
	healthKillTimeout = time.Second
)

// serveLeader serves h under /leader at addr, and /healthz for the probes of a standby, until stop is called.
func serveLeader(addr string, h *sdk.LeaderHandler) (stop func(), err error) {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("cannot serve --listen-health: %w", err)
	}
	mux := http.NewServeMux()
	mux.Handle("/leader", h)
	mux.HandleFunc("/healthz", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "ok\n") // An error means that the client has disconnected.
	})
	server := &http.Server{
		Handler: mux, ReadTimeout: healthRequestTimeout, WriteTimeout: healthRequestTimeout, MaxHeaderBytes: maxHealthHeaderBytes,
		ErrorLog: log.New(io.Discard, "", 0),
	}
	server.SetKeepAlivesEnabled(false)
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) })
	return func() {
		_ = server.Close()
		serving.Wait()
	}, nil
}

// healthCommand runs --health-cmd for the SDK's health check, and reports when its result changes.
type healthCommand struct {
	run *electRun

	// running is locked while a check runs.
	running sync.Mutex

	mu      sync.Mutex
	session sdk.SessionID   // the session of the current campaign
	leader  *sdk.Leadership // the result of the current campaign; nil until elected
	state   string          // "candidate" or "unhealthy", as last printed in the current campaign
	failing bool            // the latest check has failed
}

// beginCampaign is called before each campaign.
func (h *healthCommand) beginCampaign(session sdk.SessionID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.session, h.leader, h.state = session, nil, ""
}

// setLeader is called when the campaign has succeeded.
func (h *healthCommand) setLeader(l *sdk.Leadership) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.leader = l
}

// wait gives a canceled check time to be killed before conch exits. The SDK cancels a check when its campaign or leadership ends.
func (h *healthCommand) wait() {
	finished := make(chan struct{})
	go func() { // This goroutine ends with the check, or with the process.
		h.running.Lock()
		defer h.running.Unlock()
		close(finished)
	}()
	select {
	case <-finished:
	case <-time.After(healthKillTimeout):
	}
}

// check runs the command once.
func (h *healthCommand) check(ctx context.Context) error {
	h.running.Lock()
	defer h.running.Unlock()
	err := child.RunCheck(ctx, h.run.election.Health.Cmd, h.environment())
	if err != nil {
		err = errors.New(report.Escape(err.Error()))
	}
	if ctx.Err() != context.Canceled {
		h.reportResult(err)
	}
	return err
}

// environment returns the command's environment, which has CONCH_TOKEN only while this process leads.
func (h *healthCommand) environment() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	env := []string{"CONCH_ELECTION=" + h.run.election.Name}
	if h.leader != nil {
		env = append(env, "CONCH_TOKEN="+h.leader.Token().String())
	}
	return h.run.program.Environment(Variables(), env...)
}

// reportResult prints a message if the result differs from the previous result, and the state of a waiting candidate.
func (h *healthCommand) reportResult(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.run
	switch name := report.Escape(c.election.Name); {
	case err == nil && h.failing:
		c.program.printf("election %s: --health-cmd succeeds again", name)
	case err == nil || h.failing:
	case h.leader == nil:
		c.program.warnf("election %s: not campaigning until --health-cmd succeeds: %v", name, err)
	default:
		c.program.warnf("election %s: --health-cmd failed (resigning after %d in a row): %v", name, c.election.Health.Failures, err)
	}
	h.failing = err != nil

	status := report.CandidacyStatus{State: "candidate", Session: h.session}
	if err != nil {
		status.State, status.Reason = "unhealthy", err.Error()
	}
	if h.leader == nil && status.State != h.state {
		h.state = status.State
		_ = c.printState(status) // A closed output also fails the next state, which ends the run.
	}
}
