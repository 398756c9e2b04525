package e2e

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/testkit/cluster"
)

// runCompatScript uses every feature of the newest release, with the binary client against a node of the binary server, and returns
// the responses.
func runCompatScript(t *testing.T, client, server string) []recordedResult {
	t.Helper()
	c, err := cluster.New(cluster.Config{Binary: server, Dir: t.TempDir(), Nodes: 1})
	if err != nil {
		t.Fatal(err)
	}
	closeAtCleanup(t, c)
	n := c.Nodes()[0]
	u := &scriptUser{t: t, program: client, endpoint: n.Endpoint}
	u.useServerCommands(n)
	n.Env = []string{"CONCH_ZONE=east", "CONCH_LEADER_ZONE=east"}
	level, waits := released.Newest().Level, ""
	switch _, newest := coordinator.Levels(); {
	case server == binary && client == binary:
		level = newest
	case server == binary && level < newest: // The released command cannot read the backups of a higher level.
		n.Env = append(n.Env, fmt.Sprint("CONCH_MAX_LEVEL=", level))
		waits = fmt.Sprintf("--max-level %d on n1", level)
	}
	startAll(t, c)
	waitForLevel(t, c, level, waits)

	u.runCommand("version")
	u.runUntil("status", func(status map[string]any) bool { // A node measures its memory and disk soon after its start.
		node := status["nodes"].([]any)[0].(map[string]any)
		return node["memory_bytes"] != nil && node["disk_bytes"] != nil
	})
	u.useLocks()
	u.useElections()
	u.useKeys()
	u.useHTTPRoutes()
	u.useVersion0Features()
	u.useVersion100Features()
	u.useVersion110Features()
	u.useVersion120Features()
	u.useVersion130Features()
	u.useVersion140Features()
	u.useVersion150Features()
	u.useVersion160Features()
	u.useVersion170Features()
	u.useVersion180Features()
	u.runCommand("hash")
	u.runCommand("leader transfer n1")
	u.runCommand("bench own --clients 2 --duration 100ms")
	u.runCommand("nonsense")
	u.runCommand("locks show")

	c.Close()
	u.runCommand("status --timeout 300ms")
	return u.results
}

// useServerCommands starts servers with the binary under test. One server uses a configuration file, and the addresses of
// a node that is not running yet.
func (u *scriptUser) useServerCommands(n *cluster.Node) {
	u.stopProcess(u.startAndRead(1, "dev --nodes 1 --listen 127.0.0.1:0"), syscall.SIGTERM)
	file := filepath.Join(u.t.TempDir(), "conch.toml")
	text := fmt.Sprintf("name = \"n1\"\ncluster = \"c\"\ndata-dir = %q\nlisten-client = %q\nlisten-peer = %q\n"+
		"advertise-client = %[2]q\ninitial-cluster = \"n1=%s\"\njoin = false\nlog-level = \"error\"\nlog-format = \"text\"\n",
		u.t.TempDir(), n.Endpoint, n.Peer)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		u.t.Fatal(err)
	}
	p := u.startProcess(u.program, "serve --config", file)
	u.readLines(p, 1)
	u.stopProcess(p, syscall.SIGTERM)
}

func (u *scriptUser) useLocks() {
	u.runCommand("locks ls")
	first := u.startHolder("lock backup --label job=nightly --ttl 30s")
	second := u.startProcess(u.program, "lock backup --wait 1m --", sleeperCommand...)
	u.runUntil("locks show backup", func(lock map[string]any) bool { return lock["waiter_count"] == 1.0 })
	u.runCommand("locks ls")
	u.runCommand("locks ls ba")
	u.runCommand("lock backup --try -- true")
	u.runCommand("lock backup --wait 20ms -E 9 -- true")
	u.runCommand("token check backup", first.env["CONCH_TOKEN"])
	u.runCommand("token check backup 999999999")
	u.runCommand("sessions ls")
	u.runCommand("sessions show", first.env["CONCH_SESSION"])
	u.runCommand("locks break backup --reason gone --token 999999999")
	u.runCommand("locks break backup --reason gone --token", first.env["CONCH_TOKEN"])
	u.stopProcess(first, 0)
	u.waitForCommand(second)
	u.runCommand("sessions end --reason gone", second.env["CONCH_SESSION"])
	u.stopProcess(second, 0)
	u.runCommand("locks history backup")
	u.runCommand("locks show nobody")
	u.stopProcess(u.startAndRead(4, "locks watch backup --from-revision 1"), syscall.SIGINT)

	u.runCommand("lock x -- sh -c", "exit 3")
	u.runCommand("lock x -- sh -c", "kill -KILL $$")
	u.stopProcess(u.startAndRead(1, "lock x --and y"), syscall.SIGINT)
	render := u.startHolder("lock render --permits 1 --capacity 4")
	index := u.startHolder("lock index --shared --and database")
	u.runCommand("locks ls")
	u.stopProcess(render, syscall.SIGTERM)
	u.stopProcess(index, syscall.SIGTERM)
	delayed := u.startHolder("lock delayed --lock-delay 1h --ttl 1m")
	u.sendSignal(delayed, syscall.SIGSTOP) // The stopped process cannot report that its command has ended, which would end the delay.
	u.runCommand("locks break delayed --reason gone --token", delayed.env["CONCH_TOKEN"])
	u.runCommand("locks show delayed")
	u.killWithGuard(delayed)
	u.runCommand("sessions end --reason gone", delayed.env["CONCH_SESSION"]) // Otherwise later lists depend on the expiry time.
}

func (u *scriptUser) useElections() {
	u.runCommand("elections ls")
	// With a lock delay, the election is vacant during a transfer in every version.
	a := u.startHolder("elect primary --value a --label host=a --once --lock-delay 1h")
	b := u.startProcess(u.program, "elect primary --value b --", sleeperCommand...)
	u.runUntil("elections show primary", func(e map[string]any) bool { return e["candidate_count"] == 1.0 })
	u.runCommand("elect primary --try -- true")
	u.runCommand("elections ls")
	u.runCommand("sessions show", a.env["CONCH_SESSION"])
	u.runCommand("elections proclaim primary ready")
	u.runCommand("elections proclaim primary ready --token 999999999")
	u.runCommand("elections transfer primary --to nobody")
	u.runCommand("elections transfer primary --to b --reason test")
	u.stopProcess(a, 0)
	u.waitForCommand(b)
	u.stopProcess(b, syscall.SIGTERM)
	u.runCommand("elections resign primary")
	u.runCommand("elections show primary")
	u.runCommand("elections history primary")
	u.stopProcess(u.startAndRead(5, "elections observe primary --from-revision 1"), syscall.SIGINT)
	watched := u.startAndRead(2, "elect watched --value v")
	u.runCommand("elections resign watched")
	u.readLines(watched, 3)
	u.stopProcess(watched, syscall.SIGINT)

	low := u.startHolder("elect ranked --tenure 1h --once")
	high := u.startProcess(u.program, "elect ranked --priority 5 --preempt --", sleeperCommand...)
	u.runUntil("elections show ranked", func(e map[string]any) bool { return e["preempted_at"] != nil })
	u.runCommand("elections resign ranked --reason test")
	u.stopProcess(low, 0)
	u.waitForCommand(high)
	u.stopProcess(high, syscall.SIGTERM)
}

func (u *scriptUser) useKeys() {
	u.runCommand("kv put k 1 --if-absent")
	u.runCommand("kv put k 2 --if-absent")
	u.runCommand("kv get k")
	u.runCommand("kv get nothing")
	u.runCommand("kv put k", "\xff\x00"[:1])
	u.runCommand("kv put", "\xff", "v")
	u.runCommand("kv get", "\xff")
	u.runCommand("kv get k --prefix")
	u.runCommand("kv get --prefix --limit 1", "")
	u.runCommand("kv get --prefix --count-only", "")
	u.runWithInput("if version k = 2\nput j 3\nget k\nget prefix j\ndel k\n", "kv txn")
	u.runWithInput("if version k = 2\nput j 3\nelse\nget j\n", "kv txn")
	u.runCommand("kv put k 4")
	u.runCommand("kv del k")
	u.runCommand("kv history k")
	u.stopProcess(u.startAndRead(5, "kv watch k --prev --from-revision 1"), syscall.SIGINT)
	u.runCommand("kv compact")
	u.runCommand("kv watch k --from-revision 1")
	u.runCommand("-o text kv get j")
}

// useHTTPRoutes calls each method once, as an HTTP client does.
func (u *scriptUser) useHTTPRoutes() {
	u.getPath("healthz")
	u.getPath("readyz")
	session := u.postJSON("OpenSession", `{"nonce": "MDEyMzQ1Njc4OWFiY2RlZg==", "ttl_ms": 60000, "labels": {"host": "a"}}`)["session"]
	other := u.postJSON("OpenSession", `{"nonce": "ZmVkY2JhOTg3NjU0MzIxMA==", "ttl_ms": 60000}`)["session"]
	u.postJSON("KeepAlive", `{"sessions": [{"session": %q, "number": 1}]}`, session)
	u.postJSON("ListSessions", `{}`)
	u.postJSON("ShowSession", `{"session": %q}`, session)

	token := u.postJSON("Acquire", `{"session": %q, "sequence": 1, "items": [{"name": "l"}]}`, session)["token"]
	u.postJSON("Acquire", `{"session": %q, "sequence": 1, "items": [{"name": "l"}], "try": true}`, other)
	u.postJSON("ListLocks", `{}`)
	u.postJSON("ShowLock", `{"name": "l"}`)
	u.postJSON("CheckToken", `{"name": "l", "token": %q}`, token)
	u.postJSON("Release", `{"session": %q, "sequence": 2, "acked": 1, "name": "l", "token": %q}`, session, token)
	token = u.postJSON("Acquire", `{"session": %q, "sequence": 3, "items": [{"name": "l"}]}`, session)["token"]
	u.postJSON("BreakLock", `{"name": "l", "token": %q, "reason": "test"}`, token)
	u.postJSON("LockHistory", `{"name": "l"}`)

	token = u.postJSON("Campaign", `{"session": %q, "sequence": 4, "name": "e", "value": "YQ=="}`, session)["token"]
	u.postJSON("Proclaim", `{"session": %q, "sequence": 5, "name": "e", "token": %q, "value": "Yg=="}`, session, token)
	u.postJSON("Transfer", `{"name": "e", "token": %q, "to": %q}`, token, other)
	u.postJSON("ListElections", `{}`)
	u.postJSON("ShowElection", `{"name": "e"}`)
	u.postJSON("Resign", `{"session": %q, "sequence": 6, "name": "e", "token": %q}`, session, token)
	u.postJSON("ElectionHistory", `{"name": "e"}`)
	u.postJSON("CancelClaim", `{"session": %q, "sequence": 7, "claim_sequence": 4}`, session)

	revision := u.postJSON("Txn", `{"success": [{"put": {"key": "aw==", "value": "dg==", "session": %q}}]}`, session)["revision"]
	u.postJSON("Range", `{"key": "aw=="}`)
	u.postJSON("Range", `{"key": 1}`)
	u.postJSON("Compact", `{"revision": %q}`, revision)
	u.postJSON("EndSession", `{"session": %q, "reason": "test"}`, session)
	u.postJSON("CloseSession", `{"session": %q}`, other)
	u.postJSON("CloseSession", `{"session": %q}`, other)
	u.postJSON("Status", `{}`)
	u.postJSON("Hash", `{}`)
	u.postJSON("TransferLeader", `{"node": "n1"}`)
	u.postJSON("TransferLeader", `{"node": "n9"}`)
}

// postJSON calls a method with a JSON request, and returns the response.
func (u *scriptUser) postJSON(method, request string, args ...any) map[string]any {
	u.t.Helper()
	r, err := http.Post("http://"+u.endpoint+"/conch.v1.Conch/"+method, "application/json",
		strings.NewReader(fmt.Sprintf(request, args...)))
	if err != nil {
		u.t.Fatal(err)
	}
	defer r.Body.Close()
	answer := make(map[string]any)
	if err := json.NewDecoder(r.Body).Decode(&answer); err != nil {
		u.t.Fatalf("decoding the response of %s (status %d) as JSON failed: %v", method, r.StatusCode, err)
	}
	u.recordResult("POST "+method+" "+request, r.StatusCode, []any{answer}, nil)
	return answer
}

func (u *scriptUser) getPath(path string) {
	u.t.Helper()
	r, err := http.Get("http://" + u.endpoint + "/" + path)
	if err != nil {
		u.t.Fatal(err)
	}
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	if err != nil {
		u.t.Fatal(err)
	}
	u.recordResult("GET "+path, r.StatusCode, []any{string(text)}, nil)
}

// scriptUser runs one conch binary, and records the results that a script would see.
type scriptUser struct {
	t        *testing.T
	program  string
	endpoint string
	home     string // where commands store login tokens; empty means the test's home directory
	results  []recordedResult
}

// recordedResult is an exit code or an HTTP status, with the output.
type recordedResult struct {
	request string
	code    int
	output  any // the JSON values of standard output and standard error, or their text
}

// backgroundProcess is a conch process that runs in the background.
type backgroundProcess struct {
	description string
	cmd         *exec.Cmd
	lines       *bufio.Reader
	errs        bytes.Buffer
	env         map[string]string // the environment of the command that the process runs
}

// sleeperCommand prints its environment, and runs until a signal ends the command.
var sleeperCommand = []string{"sh", "-c", `env | grep ^CONCH_ | sort; echo; exec sleep 600`}

func (u *scriptUser) newCommand(program, words string, more ...string) *exec.Cmd {
	cmd := exec.CommandContext(u.t.Context(), program, append(strings.Fields(words), more...)...)
	for _, kv := range os.Environ() {
		if !strings.HasPrefix(kv, "CONCH_") {
			cmd.Env = append(cmd.Env, kv)
		}
	}
	cmd.Env = append(cmd.Env, "CONCH_OUTPUT=json", "CONCH_LOCK_DELAY=0s", "CONCH_TIMEOUT=1m", "CONCH_TTL=5m")
	if u.home != "" {
		cmd.Env = append(cmd.Env, "HOME="+u.home, "XDG_CONFIG_HOME="+u.home, "XDG_STATE_HOME="+u.home)
	}
	if u.endpoint != "" {
		cmd.Env = append(cmd.Env, "CONCH_ENDPOINTS="+u.endpoint)
	}
	return cmd
}

// runCommand runs a command, and records the result. The record names the command by words, and omits more.
func (u *scriptUser) runCommand(words string, more ...string) { u.runWithInput("", words, more...) }

// runWithInput is like runCommand, with a standard input.
func (u *scriptUser) runWithInput(input, words string, more ...string) {
	u.t.Helper()
	var out, errs bytes.Buffer
	cmd := u.newCommand(u.program, words, more...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(input), &out, &errs
	if err := cmd.Run(); cmd.ProcessState == nil {
		u.t.Fatalf("starting conch %s failed: %v", words, err)
	}
	u.recordResult(words, shellStatus(cmd.ProcessState), parseJSONLines(out.Bytes()), parseJSONLines(errs.Bytes()))
}

func (u *scriptUser) recordResult(to string, code int, out, errs []any) {
	u.results = append(u.results, recordedResult{to, code, map[string]any{"out": out, "errors": errs}})
}

// runUntil repeats a command until the output is as wanted, and records that output.
func (u *scriptUser) runUntil(words string, wanted func(map[string]any) bool) {
	u.t.Helper()
	u.pollCommand(words, func(said []any) bool { return wanted(said[0].(map[string]any)) })
}

// runUntilAll is like runUntil, for a command that prints several values. All values must be as wanted.
func (u *scriptUser) runUntilAll(words string, wanted func(map[string]any) bool) {
	u.t.Helper()
	u.pollCommand(words, func(said []any) bool {
		return !slices.ContainsFunc(said, func(v any) bool { return !wanted(v.(map[string]any)) })
	})
}

func (u *scriptUser) pollCommand(words string, wanted func(said []any) bool) {
	u.t.Helper()
	ctx := timeoutContext(u.t, time.Minute)
	for {
		out, err := u.newCommand(u.program, words).Output()
		if err != nil {
			u.t.Fatalf("conch %s failed: %v", words, err)
		}
		said := parseJSONLines(out)
		if wanted(said) {
			u.recordResult(words, 0, said, nil)
			return
		}
		select {
		case <-ctx.Done():
			u.t.Fatalf("timed out waiting for the expected output of conch %s; the last output was %s", words, out)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// startProcess starts a command in the background.
func (u *scriptUser) startProcess(program, words string, more ...string) *backgroundProcess {
	u.t.Helper()
	p := &backgroundProcess{description: words, cmd: u.newCommand(program, words, more...)}
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		u.t.Fatal(err)
	}
	p.lines, p.cmd.Stderr = bufio.NewReader(out), &p.errs
	if err := p.cmd.Start(); err != nil {
		u.t.Fatal(err)
	}
	return p
}

// readLines returns the next lines that a process prints.
func (u *scriptUser) readLines(p *backgroundProcess, lines int) (out []any) {
	u.t.Helper()
	for range lines {
		line, err := p.lines.ReadBytes('\n')
		if err != nil {
			u.t.Fatalf("reading the next line of conch %s failed: %v; stderr: %s", p.description, err, p.errs.String())
		}
		out = append(out, parseJSONLines(line)...)
	}
	u.recordResult(p.description, 0, out, nil)
	return out
}

// startAndRead starts a command, and reads the given number of lines.
func (u *scriptUser) startAndRead(lines int, words string) *backgroundProcess {
	u.t.Helper()
	p := u.startProcess(u.program, words)
	u.readLines(p, lines)
	return p
}

// startHolder starts conch lock or conch elect, and waits until the wrapped command runs.
func (u *scriptUser) startHolder(words string) *backgroundProcess {
	u.t.Helper()
	p := u.startProcess(u.program, words+" --", sleeperCommand...)
	u.waitForCommand(p)
	return p
}

// waitForCommand waits until the command that a process wraps is running.
func (u *scriptUser) waitForCommand(p *backgroundProcess) {
	u.t.Helper()
	p.env = make(map[string]string)
	told := make(map[string]any)
	for {
		line, err := p.lines.ReadString('\n')
		if err != nil {
			u.t.Fatalf("reading the environment of the command of conch %s failed: %v; stderr: %s", p.description, err, p.errs.String())
		}
		name, value, ok := strings.Cut(strings.TrimSpace(line), "=")
		if !ok {
			break
		}
		p.env[name], told[name] = value, value
	}
	u.recordResult("the environment under "+p.description, 0, []any{told}, nil)
}

// stopProcess sends a signal, unless sig is 0, and waits until the process exits.
func (u *scriptUser) stopProcess(p *backgroundProcess, sig syscall.Signal) {
	u.t.Helper()
	if sig != 0 {
		u.sendSignal(p, sig)
	}
	rest, err := io.ReadAll(p.lines)
	if err != nil {
		u.t.Fatal(err)
	}
	_ = p.cmd.Wait()
	u.recordResult("the end of "+p.description, shellStatus(p.cmd.ProcessState), parseJSONLines(rest), parseJSONLines(p.errs.Bytes()))
}

func (u *scriptUser) sendSignal(p *backgroundProcess, sig syscall.Signal) {
	u.t.Helper()
	if err := p.cmd.Process.Signal(sig); err != nil {
		u.t.Fatal(err)
	}
}

// killWithGuard kills a stopped holder as the death of its machine would, so that no guard ends its session.
func (u *scriptUser) killWithGuard(p *backgroundProcess) {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", p.cmd.Process.Pid)) // Only Linux has a guard that would.
	for _, list := range lists {
		children, _ := os.ReadFile(list) // The thread may have exited.
		for child := range strings.FieldsSeq(string(children)) {
			pid, _ := strconv.Atoi(child)
			_ = syscall.Kill(pid, syscall.SIGKILL) // The guard may have exited.
		}
	}
	u.sendSignal(p, syscall.SIGKILL)
}

// parseJSONLines returns the values of the lines that are JSON.
func parseJSONLines(text []byte) []any {
	out := []any{}
	for line := range bytes.Lines(text) {
		var v any
		if json.Unmarshal(line, &v) == nil {
			out = append(out, v)
		}
	}
	return out
}
