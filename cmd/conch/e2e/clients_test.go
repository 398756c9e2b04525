//go:build unix

package e2e

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/internal/testing/cluster"
	"github.com/conch-lock/conch/internal/testing/faultproxy"
	"github.com/conch-lock/conch/internal/testing/javaclient"
	"github.com/conch-lock/conch/internal/testing/testenv"
	"github.com/conch-lock/conch/internal/testing/tier"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
)

// clientDriver is a program through which the tests control a client library. clients/README.md describes the protocol.
type clientDriver struct {
	client  string
	command []string // relative to clients/
	env     string
}

// drivers has one driver for each client library.
var drivers = []clientDriver{
	{"go", []string{testBinary}, goDriverVariable + "=1"},
	{"python", []string{"python3", "python/driver.py"}, "PYTHONDONTWRITEBYTECODE=1"},
	{"node", []string{"node", "node/driver.mjs"}, ""},
	{"java", javaclient.Command(".", "Driver"), ""},
}

// clientPollInterval is the time between two requests to a driver whose state is expected to change.
const clientPollInterval = 50 * time.Millisecond

// TestClientsPassConformanceCases runs the cases of clients/cases.txt.
func TestClientsPassConformanceCases(t *testing.T) {
	tier.Require(t, tier.CI, "runs the clients in other languages")
	runAloneInFullTier(t)
	runClientSuite(t, filepath.Join(repository, "clients"), binary)
}

// TestReleasedClientsWorkWithCurrentNodes checks that the clients of each release work with current nodes.
func TestReleasedClientsWorkWithCurrentNodes(t *testing.T) {
	tier.Require(t, tier.CI, "runs all client cases again for each release")
	runAloneInFullTier(t)
	for _, r := range released.All[1:] { // The first release has only the Go client.
		t.Run(r.Commit, func(t *testing.T) {
			r.RequireTier(t)
			clients := filepath.Join(r.NeedSource(t), "clients")
			if r.HasJavaClient() && includesJava(t, tier.CI) {
				clients = r.NeedJavaBuild(t, "client")
			}
			runClientSuite(t, clients, binary)
		})
	}
}

// TestCurrentClientsPassConformanceCasesWithReleasedNodes runs today's cases with the nodes of each release since 1.0.0.
func TestCurrentClientsPassConformanceCasesWithReleasedNodes(t *testing.T) {
	tier.Require(t, tier.CI, "runs all client cases again")
	runAloneInFullTier(t)
	for _, r := range released.All[2:] {
		t.Run(r.Commit, func(t *testing.T) {
			r.RequireTier(t)
			runClientSuite(t, filepath.Join(repository, "clients"), r.NeedProgram(t))
		})
	}
}

// faultHeading begins a line of cases.txt that lists faults. The cases up to the next such line run once for each
// fault, on a cluster of their own, with the fault in place of faultStep.
const (
	faultHeading = "## "
	faultStep    = "$fault"
)

// runClientSuite runs the cases of a directory with that directory's clients and the Go client, against nodes of the
// binary server. All sections run at the same time.
func runClientSuite(t *testing.T, clients, server string) {
	runClientSuiteWith(t, drivers, clients, server)
}

// runClientSuiteWith is like runClientSuite, with the given drivers.
func runClientSuiteWith(t *testing.T, drivers []clientDriver, clients, server string) {
	excludeOtherLargeTests(t)
	text, err := os.ReadFile(filepath.Join(clients, "cases.txt"))
	must(t, err)
	sections := strings.Split(string(text), "\n"+faultHeading)
	prepared := func(t *testing.T) *cluster.Cluster {
		c := prepareCluster(t)
		for _, n := range c.Nodes() {
			n.Binary = server
		}
		return c
	}
	var running sync.WaitGroup // The sections mostly wait, so they do not count against -parallel.
	defer running.Wait()
	running.Go(func() {
		t.Run("basics", func(t *testing.T) {
			c := prepared(t)
			startAll(t, c)
			s := &clientSuite{c: c, operator: dialCluster(t, c), endpoints: c.Endpoints()}
			s.runCases(t, drivers, clients, sections[0])
		})
	})
	lines := strings.Count(sections[0], "\n") + 1
	for _, section := range sections[1:] {
		heading, cases, _ := strings.Cut(section, "\n")
		cases = strings.Repeat("\n", lines+1) + cases // Failures name the line in the file.
		lines += strings.Count(section, "\n") + 1
		for fault := range strings.SplitSeq(heading, ", ") {
			running.Go(func() {
				t.Run(fault, func(t *testing.T) {
					newRelayedSuite(t, prepared(t)).runCases(t, drivers, clients, strings.ReplaceAll(cases, faultStep, fault))
				})
			})
		}
	}
}

// newRelayedSuite starts a cluster that clients and nodes reach through relays. The first node is the leader, so that all
// clients use that node. The operator uses the other nodes, without relays.
func newRelayedSuite(t *testing.T, c *cluster.Cluster) *clientSuite {
	s := &clientSuite{c: c}
	var members []string
	for _, n := range s.c.Nodes() {
		client, peer := faultproxy.To(t, n.Endpoint), faultproxy.To(t, n.Peer)
		s.clientRelays, s.peerRelays = append(s.clientRelays, client), append(s.peerRelays, peer)
		s.endpoints, members = append(s.endpoints, client.Address()), append(members, n.Name+"="+peer.Address())
		n.Env = []string{"CONCH_ADVERTISE_CLIENT=" + client.Address()}
	}
	for _, n := range s.c.Nodes() {
		n.Members = strings.Join(members, ",")
	}
	startAll(t, s.c)
	var err error
	s.operator, err = sdk.Dial(timeoutContext(t, time.Minute), sdk.Config{Endpoints: s.c.Endpoints()[1:], IgnoreLeader: true})
	must(t, err)
	t.Cleanup(func() { s.operator.Close() })
	for ctx, first, leader := timeoutContext(t, time.Minute), s.c.Nodes()[0].Name, ""; leader != first; {
		leader, err = s.operator.TransferLeader(ctx, first)
		if ctx.Err() != nil {
			t.Fatalf("timed out transferring the leadership to %s; the last error is %v", first, err)
		}
	}
	return s
}

// runCases runs cases. All clients execute each step at the same time.
func (s *clientSuite) runCases(t *testing.T, drivers []clientDriver, clients, cases string) {
	for _, d := range drivers {
		if s.onlyHTTP && (d.client == "go" || d.client == "java") {
			continue
		}
		if d.client == "java" && (!includesJava(t, tier.CI) || javaclient.Check(clients) != nil) {
			continue // Releases before 1.2.0 have no Java client.
		}
		if !d.isInstalled(t) {
			continue
		}
		s.drivers = append(s.drivers, startDriverProcess(t, s.endpoints, clients, d.client, d.command, d.env))
	}
	// On a busy machine a driver's first request can time out while the runtime loads, so that request is not part of the
	// cases.
	for _, p := range s.drivers {
		must(t, p.sendRequest("first", map[string]any{"do": "get", "key": "first"}))
	}
	for _, p := range s.drivers {
		_, err := p.readResponse("first")
		must(t, err)
	}
	status, err := s.operator.Status(timeoutContext(t, time.Minute))
	must(t, err)
	s.hasOldNodes = status.Level < 6
	var omitsCases bool
	if s.hasOldNodes { // datadriven would log a skip within a case as a fatal error, which hides the reason.
		cases, _, omitsCases = strings.Cut(cases, "\nrequire current\n")
	}
	datadriven.RunTestFromString(t, cases, func(t *testing.T, d *datadriven.TestData) string {
		if answer, err := s.runSharedStep(t, d); err != nil {
			t.Fatalf("the step at %s failed: %v", d.Pos, err)
		} else if answer != "" {
			return answer
		}
		answers, same := make([]string, len(s.drivers)), true
		var all sync.WaitGroup
		for i, p := range s.drivers {
			all.Go(func() {
				answer, err := s.runClientStep(t, p, d)
				if p.client == "java" && s.hasOldNodes {
					answer, err = withoutPlanRun(d, answer, err)
				}
				if err != nil {
					answer = "error: " + err.Error()
				}
				answers[i] = answer
			})
		}
		all.Wait()
		text := ""
		for i, p := range s.drivers {
			same = same && answers[i] == answers[0]
			text += p.client + ": " + answers[i] + "\n"
		}
		if same {
			return answers[0]
		}
		return text
	})
	if omitsCases {
		t.Skip("the first cases have run, and nodes before 1.2.0 lack the features of the remaining cases")
	}
}

// clientSuite is a cluster with the client drivers that run the cases against the cluster.
type clientSuite struct {
	c        *cluster.Cluster
	operator *sdk.Client
	drivers  []*driverProcess
	onlyHTTP bool // the endpoints do not speak the protocol of the Go client

	hasOldNodes bool // the nodes run a release before 1.2.0

	endpoints                []string            // the endpoints that the drivers get
	clientRelays, peerRelays []*faultproxy.Proxy // in front of each node; empty without relays
}

// runSharedStep runs a step that affects all clients together. The result is empty if each client must run the step
// itself.
func (s *clientSuite) runSharedStep(t *testing.T, d *datadriven.TestData) (string, error) {
	var err error
	switch strings.TrimSpace(d.Cmd + " " + d.CmdArgs[0].Key) {
	case "require current": // With old nodes, the cases end before this step.
	case "kill leader":
		var leader *cluster.Node
		leader, err = s.c.Leader(timeoutContext(t, time.Minute))
		if err == nil {
			err = leader.Kill()
		}
	case "hang leader":
		var leader *cluster.Node
		leader, err = s.c.Leader(timeoutContext(t, time.Minute))
		if err == nil {
			err = leader.Signal(syscall.SIGSTOP)
		}
	case "hang first":
		err = s.c.Nodes()[0].Signal(syscall.SIGSTOP)
	case "hang second":
		err = s.c.Nodes()[1].Signal(syscall.SIGSTOP)
	case "cut first": // The node receives nothing from the other nodes, and still serves its clients.
		s.peerRelays[0].SetMode(faultproxy.Stall)
	case "stall connections": // The clients' open connections carry no more data. New connections work.
		for _, r := range s.clientRelays {
			r.StallConns()
		}
	case "delay responses":
		var delay time.Duration
		delay, err = time.ParseDuration(strings.Join(d.CmdArgs[0].Vals, ""))
		for _, r := range s.clientRelays {
			r.SetResponseDelay(delay)
		}
	case "resume all":
		for _, n := range s.c.Nodes() {
			if err == nil {
				err = n.Signal(syscall.SIGCONT)
			}
		}
	case "kill two":
		for _, n := range s.c.Nodes()[:2] {
			if err == nil {
				err = n.Kill()
			}
		}
	case "start all":
		err = s.c.Launch(timeoutContext(t, time.Minute))
		if err == nil {
			err = s.c.Healthy(timeoutContext(t, time.Minute))
		}
	default:
		if d.Cmd != "pause" {
			return "", nil
		}
		length, wrong := time.ParseDuration(d.CmdArgs[0].Key)
		if wrong != nil {
			return "", wrong
		}
		for _, signal := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGCONT} {
			for _, p := range s.drivers {
				if err == nil {
					err = p.process.Signal(signal)
				}
			}
			if signal == syscall.SIGSTOP {
				time.Sleep(length)
			}
		}
	}
	return "done", err
}

// runClientStep runs a line of the script with one client.
func (s *clientSuite) runClientStep(t *testing.T, p *driverProcess, d *datadriven.TestData) (string, error) {
	claim, q := d.CmdArgs[0].Key, map[string]any{"do": d.Cmd}
	var limit time.Duration
	waiters := 1 // the queue length at which a step with "waits" is done
	for _, a := range d.CmdArgs[1:] {
		value := strings.Join(a.Vals, ",")
		switch a.Key {
		case "name", "key":
			if value != "" {
				value = p.client + "/" + value
			}
			q[a.Key] = value
		case "and", "or":
			var names []string
			for _, name := range a.Vals {
				names = append(names, p.client+"/"+name)
			}
			q[a.Key] = names
		case "labels":
			key, text, _ := strings.Cut(value, ":")
			q[a.Key] = map[string]string{key: text}
		case "waits":
			if n, err := strconv.Atoi(value); err == nil {
				waiters = n
			}
		case "waitMs", "ttlMs", "lockDelayMs", "atLeastMs", "atMostMs", "tenureMs", "agingMs", "everyMs", "graceMs",
			"attempts", "permits", "capacity", "priority":
			n, err := strconv.ParseInt(value, 10, 64)
			if err != nil {
				return "", err
			}
			q[a.Key] = n
		case "value", "cron", "timeZone":
			q[a.Key] = value
		case "shared", "temporary", "preempt", "retry", "fail":
			q[a.Key] = true
		case "for", "within", "below":
			var err error
			limit, err = time.ParseDuration(value)
			if err != nil {
				return "", err
			}
		}
	}
	switch {
	case d.Cmd == "answer":
		defer p.checkLearnedWithin(t, limit, "the grant")
		return p.readResponse(claim)
	case d.Cmd == "seen":
		defer p.checkLearnedWithin(t, limit, "the change")
		return p.waitForValues(claim, strings.TrimSpace(d.Expected))
	case d.Cmd == "break":
		defer p.noteChange(t)
		return "done", s.operator.BreakLock(timeoutContext(t, time.Minute), p.claims[claim].name, p.claims[claim].token, "test")
	case d.Cmd == "set", d.Cmd == "lead":
		defer p.noteChange(t)
		return "done", s.applyChanges(timeoutContext(t, time.Minute), d.Cmd, p, p.claims[claim], strings.Split(q["value"].(string), ","))
	case d.Cmd == "names":
		if err := p.sendRequest(claim, q); err != nil {
			return "", err
		}
		names, err := p.readResponse(claim)
		return strings.ReplaceAll(names, p.client+"/", ""), err
	case d.Cmd == "label":
		return s.holderLabel(timeoutContext(t, time.Minute), p.claims[claim].name, q["value"].(string))
	case d.Cmd == "command":
		return runConchOnce(binary, strings.Join(s.endpoints, ","), driverRequest{
			Name: q["name"].(string), EveryMs: once.MaxEvery.Milliseconds(),
		})
	case d.Cmd == "runs":
		return s.describeRuns(timeoutContext(t, time.Minute), q["name"].(string))
	case d.Cmd == "remaining":
		if err := p.sendRequest(claim, q); err != nil {
			return "", err
		}
		left, err := p.readResponse(claim)
		if ms, wrong := strconv.ParseInt(left, 10, 64); wrong == nil && 0 < ms && ms <= limit.Milliseconds() {
			return "yes", nil
		}
		return left, err
	case d.Cmd == "lost":
		return "yes", p.waitForLoss(t, claim, limit)
	case d.HasArg("waits"):
		if err := p.sendRequest(claim, q); err != nil {
			return "", err
		}
		for ctx := timeoutContext(t, time.Minute); ; {
			if n, err := s.countWaiters(ctx, d.Cmd, q["name"].(string)); err != nil || n >= waiters {
				return "waits", err
			}
			time.Sleep(clientPollInterval)
		}
	}
	for began := time.Now(); ; {
		err := p.sendRequest(claim, q)
		if err != nil {
			return "", err
		}
		answer, err := p.readResponse(claim)
		if err != nil || answer != "held" || time.Since(began) >= limit {
			return answer, err
		}
		time.Sleep(clientPollInterval)
	}
}

// countWaiters returns the length of the queue of a lock (do is "lock") or an election.
func (s *clientSuite) countWaiters(ctx context.Context, do, name string) (int, error) {
	if do == "lock" {
		l, err := s.operator.ShowLock(ctx, name)
		return l.WaiterCount, err
	}
	e, err := s.operator.ShowElection(ctx, name)
	return e.CandidateCount, err
}

// holderLabel returns a label of a lock's only holder, which must also have the default labels.
func (s *clientSuite) holderLabel(ctx context.Context, name, key string) (string, error) {
	l, err := s.operator.ShowLock(ctx, name)
	if err != nil {
		return "", err
	}
	if len(l.Holders) != 1 || l.Holders[0].Labels["pid"] == "" {
		return "", fmt.Errorf("the holders are %+v, want one with the label pid", l.Holders)
	}
	return l.Holders[0].Labels[key], nil
}

// describeRuns returns the finished runs in a job's record, as the Go package reads them.
func (s *clientSuite) describeRuns(ctx context.Context, name string) (string, error) {
	kv, err := s.operator.Get(ctx, once.Key(name))
	if err != nil {
		return "", err
	}
	record, err := once.Parse(kv.Value)
	var runs []string
	for _, run := range record.Runs {
		if run.Exit != nil && run.Ended != nil && run.Host != "" && run.Token != 0 {
			runs = append(runs, fmt.Sprintf("attempt %d, exit code %d", run.Attempt, *run.Exit))
		}
	}
	return strings.Join(runs, "; "), err
}

// applyChanges has the operator give the key of a watch each value in turn ("set"), or become the leader of an observed
// election with each value in turn ("lead"). The last leader stays.
func (s *clientSuite) applyChanges(ctx context.Context, how string, p *driverProcess, c claimInfo, values []string) error {
	for _, value := range values {
		session, err := s.operator.NewSession(ctx, sdk.WithTTL(time.Hour)) // A session's requests are retried when the leader changes.
		if err != nil {
			return err
		}
		if how == "set" {
			_, err = session.Txn(ctx, sdk.Txn{Then: []sdk.Op{sdk.PutOp(c.key, []byte(value))}})
		} else if last := p.leaders[c.name]; last != nil {
			err = last.Close(ctx)
		}
		if how == "lead" && err == nil {
			p.leaders[c.name] = session
			_, err = session.Campaign(ctx, c.name, []byte(value))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// driverProcess is a client driver in its own process.
type driverProcess struct {
	client  string
	process *os.Process
	in      io.Writer
	lines   chan string
	early   map[string]string // responses that arrived before the test asked, by claim
	claims  map[string]claimInfo
	newest  map[string]sdk.Token // the newest token of each lock

	leaders     map[string]*sdk.Session // the operator's sessions, by election
	sinceChange *testenv.Stopwatch      // started by the operator's last change
}

// claimInfo holds the name, key and token of a claim.
type claimInfo struct {
	name, key string
	token     sdk.Token
}

// startDriverProcess starts a driver, which is killed at the end of the test.
func startDriverProcess(t *testing.T, endpoints []string, clients, client string, command []string, env string) *driverProcess {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Dir = clients
	cmd.Env = append(os.Environ(), env, "CONCH="+binary, "CONCH_ENDPOINTS="+strings.Join(endpoints, ","))
	var complaints bytes.Buffer
	cmd.Stderr = &complaints
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	p := &driverProcess{
		client: client, process: cmd.Process, in: in,
		lines: make(chan string, 16), early: map[string]string{}, claims: map[string]claimInfo{}, newest: map[string]sdk.Token{},
		leaders: map[string]*sdk.Session{},
	}
	go func() {
		defer close(p.lines)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			p.lines <- lines.Text()
		}
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // The process may have exited.
		for range p.lines {    // Drain the output.
		}
		_ = cmd.Wait() // The process was killed.
		if complaints.Len() > 0 {
			t.Errorf("the %s driver wrote to stderr, want no output there: %s", client, complaints.String())
		}
	})
	return p
}

func (p *driverProcess) sendRequest(claim string, q map[string]any) error {
	q["claim"] = claim
	if name, ok := q["name"]; ok {
		p.claims[claim] = claimInfo{name: name.(string)}
	} else if q["do"] == "watch" {
		p.claims[claim] = claimInfo{key: q["key"].(string)}
	}
	line, err := json.Marshal(q)
	if err == nil {
		_, err = p.in.Write(append(line, '\n'))
	}
	return err
}

// readResponse waits for the driver's response about a claim. Each grant must have a larger token than the earlier grants.
func (p *driverProcess) readResponse(claim string) (string, error) {
	for p.early[claim] == "" {
		select {
		case line, open := <-p.lines:
			if !open {
				return "", fmt.Errorf("the driver has ended")
			}
			about, text, _ := strings.Cut(line, " ")
			p.early[about] = text
		case <-time.After(testenv.Timeout):
			return "", fmt.Errorf("timed out waiting for the driver's response about %s", claim)
		}
	}
	text := p.early[claim]
	delete(p.early, claim)
	if number, granted := strings.CutPrefix(text, "granted "); granted {
		n, err := strconv.ParseUint(number, 10, 64)
		c := p.claims[claim]
		c.token = sdk.Token(n)
		if err != nil || c.token <= p.newest[c.name] {
			return "", fmt.Errorf("%s was granted with token %s, want a number above %d", c.name, number, p.newest[c.name])
		}
		p.claims[claim], p.newest[c.name] = c, c.token
		return "granted", nil
	}
	return text, nil
}

// waitForLoss waits until a client reports its claim as lost. A limit other than 0 is the deadline for that report.
//
// A client that still holds the claim when asked after the limit has failed on any machine. A busy machine only excuses a
// late response.
func (p *driverProcess) waitForLoss(t *testing.T, claim string, limit time.Duration) error {
	if limit == 0 {
		limit = testenv.Timeout
	}
	began, watch := time.Now(), testenv.StartStopwatch(t)
	for {
		asked := time.Since(began)
		if err := p.sendRequest(claim, map[string]any{"do": "remaining"}); err != nil {
			return err
		}
		left, err := p.readResponse(claim)
		switch {
		case err != nil:
			return err
		case left == "0":
			watch.AtMost(t, limit+clientPollInterval, "the "+p.client+" client's report of the lost claim")
			return nil
		case asked > limit:
			return fmt.Errorf("after %v the client reports %s ms of remaining lease time, want 0 within %v", asked, left, limit)
		}
		time.Sleep(min(clientPollInterval, limit-time.Since(began))) // The last request comes right at the limit.
	}
}

// noteChange records that the operator has changed something that the client must learn.
func (p *driverProcess) noteChange(t *testing.T) { p.sinceChange = testenv.StartStopwatch(t) }

// checkLearnedWithin checks the time since the operator's last change, unless the limit is 0.
func (p *driverProcess) checkLearnedWithin(t *testing.T, limit time.Duration, what string) {
	if limit != 0 {
		p.sinceChange.AtMost(t, limit, "the "+p.client+" client's report of "+what)
	}
}

// waitForValues waits until a watch has seen the wanted values, and returns the values seen by then or by the timeout.
func (p *driverProcess) waitForValues(claim, want string) (string, error) {
	for end := time.Now().Add(testenv.ScaleTimeout(3 * time.Second)); ; time.Sleep(clientPollInterval) {
		if err := p.sendRequest(claim, map[string]any{"do": "seen"}); err != nil {
			return "", err
		}
		if seen, err := p.readResponse(claim); err != nil || seen == want || time.Now().After(end) {
			return seen, err
		}
	}
}
