//go:build unix

package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/javaclient"
	"github.com/conch-lock/conch/testkit/testenv"
)

// clientDriver is a program through which the tests control a client library. clients/cases.txt describes the protocol.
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

// driverProcess is a client driver in its own process.
type driverProcess struct {
	client  string
	process *os.Process
	in      io.Writer
	lines   chan string
	stderr  *driverStderr
	early   map[string]string // responses that arrived before the test asked, by claim
	claims  map[string]claimInfo
	newest  map[string]sdk.Token // the newest token of each lock

	leaders   map[string]*sdk.Session // the operator's sessions, by election
	changedAt time.Time               // when the operator last changed something that the client must learn
}

// claimInfo holds what the suite knows about a claim or a watch.
type claimInfo struct {
	do        string // the request that made the claim, such as lock or elect
	name, key string
	token     sdk.Token
	lostAt    time.Time // when the client reported the loss
}

// lossReport matches a line in which a client reports a lost lock or leadership.
var lossReport = regexp.MustCompile(`(?i)\blost\b`)

// jobFailureReport matches the lines in which a client reports the failure that a case has asked of a job, and the frames of its stack.
var jobFailureReport = regexp.MustCompile(`the job fails|^\s+at `)

// driverStderr collects the standard error of a driver.
type driverStderr struct {
	mu   sync.Mutex
	text []byte
}

func (e *driverStderr) Write(data []byte) (int, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.text = append(e.text, data...)
	return len(data), nil
}

// split returns the lines that report a loss, and the unexpected lines.
func (e *driverStderr) split() (losses, others string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for line := range strings.Lines(string(e.text)) {
		if lossReport.MatchString(line) {
			losses += line
		} else if !jobFailureReport.MatchString(line) {
			others += line
		}
	}
	return losses, others
}

// availableDrivers returns the drivers that can run the clients in a directory. A skipped subtest reports each missing program.
func availableDrivers(t *testing.T, candidates []clientDriver, clients string) (available []clientDriver) {
	for _, d := range candidates {
		if d.client == "java" && (!includesJava(t) || javaclient.Check(clients) != nil) {
			continue
		}
		if d.isInstalled(t) {
			available = append(available, d)
		}
	}
	return available
}

// startConnectedDrivers starts drivers, and waits until each client has read a key. On a busy machine, a client's first request can time
// out while the runtime loads.
func startConnectedDrivers(t *testing.T, drivers []clientDriver, clients string, endpoints, env []string) (started []*driverProcess) {
	for _, d := range drivers {
		p := startDriverProcess(t, endpoints, clients, d.client, d.command, append(slices.Clone(env), d.env)...)
		must(t, p.sendRequest("first", map[string]any{"do": "get", "key": "first"}))
		started = append(started, p)
	}
	for _, p := range started {
		waitFor(t, "the "+p.client+" client to connect", func() bool {
			response, err := p.readResponse("first")
			must(t, err)
			if !strings.HasSuffix(response, "UNAVAILABLE") {
				return true
			}
			must(t, p.sendRequest("first", map[string]any{"do": "get", "key": "first"}))
			return false
		})
	}
	return started
}

// startDriverProcess starts a driver, which is killed at the end of the test.
func startDriverProcess(t *testing.T, endpoints []string, clients, client string, command []string, env ...string) *driverProcess {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Dir = clients
	cmd.Env = slices.Concat(os.Environ(), env, []string{"CONCH=" + binary, "CONCH_ENDPOINTS=" + strings.Join(endpoints, ",")})
	stderr := &driverStderr{}
	cmd.Stderr = stderr
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	p := &driverProcess{
		client: client, process: cmd.Process, in: in, stderr: stderr,
		lines: make(chan string, 16), early: map[string]string{}, claims: map[string]claimInfo{}, newest: map[string]sdk.Token{},
		leaders: map[string]*sdk.Session{},
	}
	go func() {
		defer close(p.lines)
		lines := bufio.NewScanner(out)
		lines.Buffer(nil, 2<<20) // A line can have the largest value.
		for lines.Scan() {
			p.lines <- lines.Text()
		}
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // The process may have exited.
		for range p.lines {    // Drain the output.
		}
		_ = cmd.Wait() // The process was killed.
		if _, others := stderr.split(); others != "" {
			t.Errorf("the %s driver wrote to stderr, want only reports of losses there: %s", client, others)
		}
	})
	return p
}

func (p *driverProcess) sendRequest(claim string, q map[string]any) error {
	q["claim"] = claim
	if name, ok := q["name"]; ok {
		p.claims[claim] = claimInfo{do: q["do"].(string), name: name.(string)}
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
func (p *driverProcess) waitForLoss(claim string, limit time.Duration) error {
	if limit == 0 {
		limit = testenv.Timeout
	}
	began := time.Now()
	for {
		asked := time.Since(began)
		if err := p.sendRequest(claim, map[string]any{"do": "remaining"}); err != nil {
			return err
		}
		left, err := p.readResponse(claim)
		switch {
		case err != nil:
			return err
		case left == "0" && time.Since(began) > limit+clientPollInterval:
			return fmt.Errorf("the client reported the loss after %v, want at most %v", time.Since(began), limit)
		case left == "0":
			p.noteLoss(claim)
			return nil
		case asked > limit:
			return fmt.Errorf("after %v the client reports %s ms of remaining lease time, want 0 within %v", asked, left, limit)
		}
		time.Sleep(min(clientPollInterval, limit-time.Since(began))) // The last request comes right at the limit.
	}
}

// watchForLoss notes a loss that the client reports before ctx ends. A maximum hold time can end while a slower client is still in
// the step, and the next step would see that loss too late. That step also reports a driver that has failed.
func (p *driverProcess) watchForLoss(ctx context.Context, claim string) {
	for sleepContext(ctx, clientPollInterval) && p.sendRequest(claim, map[string]any{"do": "remaining"}) == nil {
		if left, _ := p.readResponse(claim); left == "0" {
			p.noteLoss(claim)
			return
		}
	}
}

// noteLoss records the time of the first report of a loss.
func (p *driverProcess) noteLoss(claim string) {
	if c := p.claims[claim]; c.lostAt.IsZero() {
		c.lostAt = time.Now()
		p.claims[claim] = c
	}
}

// waitForPrintedLoss waits until the client has reported the loss of a claim on standard error.
func (p *driverProcess) waitForPrintedLoss(claim string) error {
	name := p.claims[claim].name
	for end := time.Now().Add(testenv.Timeout); ; time.Sleep(clientPollInterval) {
		losses, _ := p.stderr.split()
		if strings.Contains(losses, name) {
			return nil
		}
		if time.Now().After(end) {
			return fmt.Errorf("the client printed the losses %q, want one that names %s", losses, name)
		}
	}
}

// noteChange records that the operator has changed something that the client must learn.
func (p *driverProcess) noteChange() { p.changedAt = time.Now() }

// checkLearnedWithin checks the time since the operator's last change, unless the limit is 0.
func (p *driverProcess) checkLearnedWithin(t *testing.T, limit time.Duration, what string) {
	if took := time.Since(p.changedAt); limit != 0 && took > limit {
		t.Errorf("the %s client reported %s after %v, want at most %v", p.client, what, took, limit)
	}
}

// waitForValues waits until a watch has seen the wanted values, and returns the values seen by then or by the timeout.
func (p *driverProcess) waitForValues(claim, want string) (string, error) {
	for end := time.Now().Add(time.Minute); ; time.Sleep(clientPollInterval) {
		if err := p.sendRequest(claim, map[string]any{"do": "seen"}); err != nil {
			return "", err
		}
		if seen, err := p.readResponse(claim); err != nil || seen == want || time.Now().After(end) {
			return seen, err
		}
	}
}

// defaultCallTimeout is the default timeout of conch. It also limits the calls of the libraries, which leave timeouts to their callers.
const defaultCallTimeout = 5 * time.Second

// callWithinTimeout sends a request, and returns an error unless the wanted response arrives within defaultCallTimeout.
func (p *driverProcess) callWithinTimeout(claim string, q map[string]any, want string) error {
	began := time.Now()
	if err := p.sendRequest(claim, q); err != nil {
		return err
	}
	if got, err := p.readResponse(claim); got != want {
		return fmt.Errorf("the %s client's response to %q is %q with error %v, want %q", p.client, q["do"], got, err, want)
	}
	if took := time.Since(began); took > defaultCallTimeout {
		return fmt.Errorf("the %s client responded to %q after %v, want at most %v", p.client, q["do"], took, defaultCallTimeout)
	}
	return nil
}

// driverCall is a request to a driver, without its claim.
type driverCall = map[string]any

// call sends a request, and returns the response.
func (p *driverProcess) call(t *testing.T, claim string, q driverCall) string {
	t.Helper()
	must(t, p.sendRequest(claim, q))
	response, err := p.readResponse(claim)
	must(t, err)
	return response
}

// mustCall sends a request, and ends the test unless the wanted response arrives.
func (p *driverProcess) mustCall(t *testing.T, claim string, q driverCall, want string) {
	t.Helper()
	if got := p.call(t, claim, q); got != want {
		losses, _ := p.stderr.split()
		t.Fatalf("the %s client's response to %q about %s is %q, want %q; its losses: %q", p.client, q["do"], claim, got, want, losses)
	}
}

// mustKeep checks for the given time that the client holds a lock, and then has the cluster confirm the lock's token.
func (p *driverProcess) mustKeep(t *testing.T, claim string, length time.Duration) {
	t.Helper()
	for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(5 * clientPollInterval) {
		p.mustCall(t, claim, driverCall{"do": "check"}, "held")
	}
	p.mustCall(t, claim, driverCall{"do": "put", "key": p.claims[claim].name, "value": "v"}, "done")
}
