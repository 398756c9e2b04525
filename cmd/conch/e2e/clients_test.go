//go:build unix

package e2e

import (
	"bufio"
	"bytes"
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
	"github.com/conch-lock/conch/internal/testing/surroundings"
	"github.com/conch-lock/conch/internal/testing/tier"
	"github.com/conch-lock/conch/sdk"
)

// drivers are the programs that play a client's part. clients/README.md says how.
var drivers = []struct {
	client  string
	command []string // below clients/
	env     string
}{
	{"go", []string{testBinary}, asClient + "=1"},
	{"python", []string{"python3", "python/driver.py"}, "PYTHONDONTWRITEBYTECODE=1"},
	{"node", []string{"node", "node/driver.mjs"}, ""},
}

// clientPollInterval is the time between two questions to a driver whose state is expected to change.
const clientPollInterval = 50 * time.Millisecond

// TestClients runs the cases of clients/cases.txt.
func TestClients(t *testing.T) {
	t.Parallel()
	playAll(t, filepath.Join(repository, "clients"))
}

// TestReleasedClients: what each release has of it works with today's nodes.
func TestReleasedClients(t *testing.T) {
	tier.Require(t, tier.CI, "runs all client cases again for each release")
	t.Parallel()
	for _, r := range released.All[1:] { // the first one has only the client for Go
		t.Run(r.Commit, func(t *testing.T) {
			t.Parallel()
			playAll(t, filepath.Join(r.NeedSource(t), "clients"))
		})
	}
}

// playAll runs the cases of a folder with its clients, and that for Go. Each step is one of all clients
// at the same time.
func playAll(t *testing.T, clients string) {
	s := &stage{c: start(t)}
	s.operator = dial(t, s.c)
	for _, d := range drivers {
		if _, err := exec.LookPath(d.command[0]); err != nil {
			t.Run(d.client, func(t *testing.T) { requirePrograms(t, d.command[0]) }) // Reports the skip.
			continue
		}
		s.players = append(s.players, play(t, s.c, clients, d.client, d.command, d.env))
	}
	datadriven.RunTest(t, filepath.Join(clients, "cases.txt"), func(t *testing.T, d *datadriven.TestData) string {
		if answer, err := s.cause(t, d); err != nil {
			t.Fatalf("%s: %v", d.Pos, err)
		} else if answer != "" {
			return answer
		}
		answers, same := make([]string, len(s.players)), true
		var all sync.WaitGroup
		for i, p := range s.players {
			all.Go(func() {
				answer, err := s.step(t, p, d)
				if err != nil {
					answer = "error: " + err.Error()
				}
				answers[i] = answer
			})
		}
		all.Wait()
		text := ""
		for i, p := range s.players {
			same = same && answers[i] == answers[0]
			text += p.client + ": " + answers[i] + "\n"
		}
		if same {
			return answers[0]
		}
		return text
	})
}

// stage is where the clients play.
type stage struct {
	c        *cluster.Cluster
	operator *sdk.Client
	players  []*player
}

// cause does what happens to all clients together; empty: it is a step of each client.
func (s *stage) cause(t *testing.T, d *datadriven.TestData) (string, error) {
	var err error
	switch strings.TrimSpace(d.Cmd + " " + d.CmdArgs[0].Key) {
	case "kill leader":
		var leader *cluster.Node
		if leader, err = s.c.Leader(within(t, time.Minute)); err == nil {
			err = leader.Kill()
		}
	case "hang leader":
		var leader *cluster.Node
		if leader, err = s.c.Leader(within(t, time.Minute)); err == nil {
			err = leader.Signal(syscall.SIGSTOP)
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
		if err = s.c.Start(within(t, time.Minute)); err == nil {
			err = s.c.Healthy(within(t, time.Minute))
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
			for _, p := range s.players {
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

// step does what a line of the script says with one client.
func (s *stage) step(t *testing.T, p *player, d *datadriven.TestData) (string, error) {
	claim, q := d.CmdArgs[0].Key, map[string]any{"do": d.Cmd}
	var limit time.Duration
	for _, a := range d.CmdArgs[1:] {
		value := strings.Join(a.Vals, ",")
		switch a.Key {
		case "name", "key":
			if value != "" {
				value = p.client + "/" + value
			}
			q[a.Key] = value
		case "waitMs", "ttlMs":
			n, err := strconv.Atoi(value)
			if err != nil {
				return "", err
			}
			q[a.Key] = n
		case "value":
			q[a.Key] = value
		case "shared", "temporary":
			q[a.Key] = true
		case "for", "within":
			var err error
			if limit, err = time.ParseDuration(value); err != nil {
				return "", err
			}
		}
	}
	switch {
	case d.Cmd == "answer":
		return p.answer(claim)
	case d.Cmd == "break":
		return "done", s.operator.BreakLock(within(t, time.Minute), p.claims[claim].name, p.claims[claim].token, "test")
	case d.Cmd == "lost":
		return "yes", p.lost(t, claim, limit)
	case d.HasArg("waits"):
		if err := p.ask(claim, q); err != nil {
			return "", err
		}
		for ctx := within(t, time.Minute); ; {
			if l, err := s.operator.ShowLock(ctx, q["name"].(string)); err != nil || l.WaiterCount > 0 {
				return "waits", err
			}
			time.Sleep(clientPollInterval)
		}
	}
	for began := time.Now(); ; {
		err := p.ask(claim, q)
		if err != nil {
			return "", err
		}
		answer, err := p.answer(claim)
		if err != nil || answer != "held" || time.Since(began) >= limit {
			return answer, err
		}
		time.Sleep(clientPollInterval)
	}
}

// player is a client in a process of its own.
type player struct {
	client  string
	process *os.Process
	in      io.Writer
	lines   chan string
	early   map[string]string // answers that were not asked for yet, by claim
	claims  map[string]claimed
	newest  map[string]sdk.Token // by lock
}

// claimed is what a claim is about.
type claimed struct {
	name  string
	token sdk.Token
}

// play starts a driver, which is killed at the end of the test.
func play(t *testing.T, c *cluster.Cluster, clients, client string, command []string, env string) *player {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Dir = clients
	cmd.Env = append(os.Environ(), env, "CONCH_ENDPOINTS="+strings.Join(c.Endpoints(), ","))
	var complaints bytes.Buffer
	cmd.Stderr = &complaints
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	p := &player{
		client: client, process: cmd.Process, in: in,
		lines: make(chan string, 16), early: map[string]string{}, claims: map[string]claimed{}, newest: map[string]sdk.Token{},
	}
	go func() {
		defer close(p.lines)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			p.lines <- lines.Text()
		}
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have ended
		for range p.lines {    // until its end
		}
		_ = cmd.Wait() // killed
		if complaints.Len() > 0 {
			t.Errorf("the client for %s: %s", client, complaints.String())
		}
	})
	return p
}

func (p *player) ask(claim string, q map[string]any) error {
	q["claim"] = claim
	if name, ok := q["name"]; ok {
		p.claims[claim] = claimed{name: name.(string)}
	}
	line, err := json.Marshal(q)
	if err == nil {
		_, err = p.in.Write(append(line, '\n'))
	}
	return err
}

// answer waits for what is said of a claim. Each grant must have a larger token than those before.
func (p *player) answer(claim string) (string, error) {
	for p.early[claim] == "" {
		select {
		case line, open := <-p.lines:
			if !open {
				return "", fmt.Errorf("the driver has ended")
			}
			about, text, _ := strings.Cut(line, " ")
			p.early[about] = text
		case <-time.After(surroundings.Patience):
			return "", fmt.Errorf("no answer about %s", claim)
		}
	}
	text := p.early[claim]
	delete(p.early, claim)
	if number, granted := strings.CutPrefix(text, "granted "); granted {
		n, err := strconv.ParseUint(number, 10, 64)
		c := p.claims[claim]
		if c.token = sdk.Token(n); err != nil || c.token <= p.newest[c.name] {
			return "", fmt.Errorf("%s was granted with token %s, after %d", c.name, number, p.newest[c.name])
		}
		p.claims[claim], p.newest[c.name] = c, c.token
		return "granted", nil
	}
	return text, nil
}

// lost waits until a client reports its claim as lost. A limit other than 0 is the latest time for that.
//
// A client that still holds the claim when it is asked after the limit has failed on any machine. A busy
// machine only excuses a late response.
func (p *player) lost(t *testing.T, claim string, limit time.Duration) error {
	if limit == 0 {
		limit = surroundings.Patience
	}
	began, watch := time.Now(), surroundings.Start(t)
	for {
		asked := time.Since(began)
		if err := p.ask(claim, map[string]any{"do": "remaining"}); err != nil {
			return err
		}
		left, err := p.answer(claim)
		switch {
		case err != nil:
			return err
		case left == "0":
			watch.AtMost(t, limit, "the "+p.client+" client's report of the lost claim")
			return nil
		case asked > limit:
			return fmt.Errorf("after %v the client still relies on its session for %s ms", asked, left)
		}
		time.Sleep(clientPollInterval)
	}
}
