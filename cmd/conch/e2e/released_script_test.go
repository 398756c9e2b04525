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
	"github.com/conch-lock/conch/internal/testing/cluster"
)

// script uses everything that a release can do, with one program against a node of
// another, and returns what it saw. The node's cell has a level; 0: the server is the
// release.
func script(t *testing.T, r released.Release, client, server string, level int) []answer {
	t.Helper()
	c, err := cluster.New(cluster.Config{Binary: server, Dir: t.TempDir(), Nodes: 1})
	if err != nil {
		t.Fatal(err)
	}
	closing(t, c)
	n := c.Nodes()[0]
	u := &user{t: t, program: client, endpoint: n.Endpoint}
	if r.Level >= 5 && level > r.Level { // Since 1.1.0, conch decodes the backup itself, and rejects a level that it does not know.
		u.backupReader = server
	}
	u.servers(n)
	if level == 0 {
		startAll(t, c)
		if r != released.All[0] {
			levelIs(t, c, r.Level, "")
		}
	} else {
		n.Env = []string{"CONCH_MAX_LEVEL=" + strconv.Itoa(level)}
		startAll(t, c)
		waits := ""
		if _, newest := coordinator.Levels(); level < newest {
			waits = fmt.Sprintf("--max-level %d on n1", level)
		}
		levelIs(t, c, level, waits)
	}

	u.does("version")
	u.until("status", func(status map[string]any) bool { // a node measures its memory and disk soon after its start
		node := status["nodes"].([]any)[0].(map[string]any)
		return r.Level < 3 || node["memory_bytes"] != nil && node["disk_bytes"] != nil
	})
	u.locks()
	u.elections()
	u.keys()
	u.routes()
	if r.Level >= 3 {
		u.since3(server)
	}
	if r.Level >= 4 {
		u.since4()
	}
	if r.Level >= 5 {
		u.since5()
	}
	u.does("hash")
	u.does("leader transfer n1")
	u.does("bench own --clients 2 --duration 100ms")
	u.does("nonsense")
	u.does("locks show")

	c.Close()
	u.does("status --timeout 300ms")
	return u.saw
}

// servers starts the program's own servers, one of them with a configuration file
// and at the addresses of a node that does not run yet.
func (u *user) servers(n *cluster.Node) {
	u.ends(u.follows(1, "dev --nodes 1 --listen 127.0.0.1:0"), syscall.SIGTERM)
	file := filepath.Join(u.t.TempDir(), "conch.toml")
	text := fmt.Sprintf("name = \"n1\"\ncluster = \"c\"\ndata-dir = %q\nlisten-client = %q\nlisten-peer = %q\n"+
		"advertise-client = %[2]q\ninitial-cluster = \"n1=%s\"\njoin = false\nlog-level = \"error\"\nlog-format = \"text\"\n",
		u.t.TempDir(), n.Endpoint, n.Peer)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		u.t.Fatal(err)
	}
	p := u.starts(u.program, "serve --config", file)
	u.reads(p, 1)
	u.ends(p, syscall.SIGTERM)
}

func (u *user) locks() {
	u.does("locks ls")
	first := u.holds("lock backup --label job=nightly --ttl 30s")
	second := u.starts(u.program, "lock backup --wait 1m --", sleeper...)
	u.until("locks show backup", func(lock map[string]any) bool { return lock["waiter_count"] == 1.0 })
	u.does("locks ls")
	u.does("locks ls ba")
	u.does("lock backup --try -- true")
	u.does("lock backup --wait 20ms -E 9 -- true")
	u.does("token check backup", first.env["CONCH_TOKEN"])
	u.does("token check backup 999999999")
	u.does("sessions ls")
	u.does("sessions show", first.env["CONCH_SESSION"])
	u.does("locks break backup --reason gone --token 999999999")
	u.does("locks break backup --reason gone --token", first.env["CONCH_TOKEN"])
	u.ends(first, 0)
	u.runs(second)
	u.does("sessions end --reason gone", second.env["CONCH_SESSION"])
	u.ends(second, 0)
	u.does("locks history backup")
	u.does("locks show nobody")
	u.ends(u.follows(4, "locks watch backup --from-revision 1"), syscall.SIGINT)

	u.does("lock x -- sh -c", "exit 3")
	u.does("lock x -- sh -c", "kill -KILL $$")
	u.ends(u.follows(1, "lock x --and y"), syscall.SIGINT)
	render := u.holds("lock render --permits 1 --capacity 4")
	index := u.holds("lock index --shared --and database")
	u.does("locks ls")
	u.ends(render, syscall.SIGTERM)
	u.ends(index, syscall.SIGTERM)
	delayed := u.holds("lock delayed --lock-delay 1h --ttl 1m")
	u.sends(delayed, syscall.SIGSTOP) // it never says that its command has ended, which would end the delay
	u.does("locks break delayed --reason gone --token", delayed.env["CONCH_TOKEN"])
	u.does("locks show delayed")
	u.sends(delayed, syscall.SIGKILL)
	u.does("sessions end --reason gone", delayed.env["CONCH_SESSION"]) // or later lists depend on when it expires
}

func (u *user) elections() {
	u.does("elections ls")
	a := u.holds("elect primary --value a --label host=a --once")
	b := u.starts(u.program, "elect primary --value b --", sleeper...)
	u.until("elections show primary", func(e map[string]any) bool { return e["candidate_count"] == 1.0 })
	u.does("elect primary --try -- true")
	u.does("elections ls")
	u.does("sessions show", a.env["CONCH_SESSION"])
	u.does("elections proclaim primary ready")
	u.does("elections proclaim primary ready --token 999999999")
	u.does("elections transfer primary --to nobody")
	u.does("elections transfer primary --to b --reason test")
	u.ends(a, 0)
	u.runs(b)
	u.ends(b, syscall.SIGTERM)
	u.does("elections resign primary")
	u.does("elections show primary")
	u.does("elections history primary")
	u.ends(u.follows(4, "elections observe primary --from-revision 1"), syscall.SIGINT)
	watched := u.follows(2, "elect watched --value v")
	u.does("elections resign watched")
	u.reads(watched, 3)
	u.ends(watched, syscall.SIGINT)

	low := u.holds("elect ranked --tenure 1h --once")
	high := u.starts(u.program, "elect ranked --priority 5 --preempt --", sleeper...)
	u.until("elections show ranked", func(e map[string]any) bool { return e["preempted_at"] != nil })
	u.does("elections resign ranked --reason test")
	u.ends(low, 0)
	u.runs(high)
	u.ends(high, syscall.SIGTERM)
}

func (u *user) keys() {
	u.does("kv put k 1 --if-absent")
	u.does("kv put k 2 --if-absent")
	u.does("kv get k")
	u.does("kv get nothing")
	u.does("kv put k", "\xff\x00"[:1])
	u.does("kv put", "\xff", "v")
	u.does("kv get", "\xff")
	u.does("kv get k --prefix")
	u.does("kv get --prefix --limit 1", "")
	u.does("kv get --prefix --count-only", "")
	u.says("if version k = 2\nput j 3\nget k\nget prefix j\ndel k\n", "kv txn")
	u.says("if version k = 2\nput j 3\nelse\nget j\n", "kv txn")
	u.does("kv put k 4")
	u.does("kv del k")
	u.does("kv history k")
	u.ends(u.follows(5, "kv watch k --prev --from-revision 1"), syscall.SIGINT)
	u.does("kv compact")
	u.does("kv watch k --from-revision 1")
	u.does("-o text kv get j")
}

// routes asks as HTTP clients do, each method once.
func (u *user) routes() {
	u.gets("healthz")
	u.gets("readyz")
	session := u.posts("OpenSession", `{"nonce": "MDEyMzQ1Njc4OWFiY2RlZg==", "ttl_ms": 60000, "labels": {"host": "a"}}`)["session"]
	other := u.posts("OpenSession", `{"nonce": "ZmVkY2JhOTg3NjU0MzIxMA==", "ttl_ms": 60000}`)["session"]
	u.posts("KeepAlive", `{"sessions": [{"session": %q, "number": 1}]}`, session)
	u.posts("ListSessions", `{}`)
	u.posts("ShowSession", `{"session": %q}`, session)

	token := u.posts("Acquire", `{"session": %q, "sequence": 1, "items": [{"name": "l"}]}`, session)["token"]
	u.posts("Acquire", `{"session": %q, "sequence": 1, "items": [{"name": "l"}], "try": true}`, other)
	u.posts("ListLocks", `{}`)
	u.posts("ShowLock", `{"name": "l"}`)
	u.posts("CheckToken", `{"name": "l", "token": %q}`, token)
	u.posts("Release", `{"session": %q, "sequence": 2, "acked": 1, "name": "l", "token": %q}`, session, token)
	token = u.posts("Acquire", `{"session": %q, "sequence": 3, "items": [{"name": "l"}]}`, session)["token"]
	u.posts("BreakLock", `{"name": "l", "token": %q, "reason": "test"}`, token)
	u.posts("LockHistory", `{"name": "l"}`)

	token = u.posts("Campaign", `{"session": %q, "sequence": 4, "name": "e", "value": "YQ=="}`, session)["token"]
	u.posts("Proclaim", `{"session": %q, "sequence": 5, "name": "e", "token": %q, "value": "Yg=="}`, session, token)
	u.posts("Transfer", `{"name": "e", "token": %q, "to": %q}`, token, other)
	u.posts("ListElections", `{}`)
	u.posts("ShowElection", `{"name": "e"}`)
	u.posts("Resign", `{"session": %q, "sequence": 6, "name": "e", "token": %q}`, session, token)
	u.posts("ElectionHistory", `{"name": "e"}`)
	u.posts("CancelClaim", `{"session": %q, "sequence": 7, "claim_sequence": 4}`, session)

	revision := u.posts("Txn", `{"success": [{"put": {"key": "aw==", "value": "dg==", "session": %q}}]}`, session)["revision"]
	u.posts("Range", `{"key": "aw=="}`)
	u.posts("Range", `{"key": 1}`)
	u.posts("Compact", `{"revision": %q}`, revision)
	u.posts("EndSession", `{"session": %q, "reason": "test"}`, session)
	u.posts("CloseSession", `{"session": %q}`, other)
	u.posts("CloseSession", `{"session": %q}`, other)
	u.posts("Status", `{}`)
	u.posts("Hash", `{}`)
	u.posts("TransferLeader", `{"node": "n1"}`)
	u.posts("TransferLeader", `{"node": "n9"}`)
}

// posts calls a method with the JSON of its request, and returns its answer.
func (u *user) posts(method, request string, args ...any) map[string]any {
	u.t.Helper()
	r, err := http.Post("http://"+u.endpoint+"/conch.v1.Conch/"+method, "application/json", strings.NewReader(fmt.Sprintf(request, args...)))
	if err != nil {
		u.t.Fatal(err)
	}
	defer r.Body.Close()
	answer := make(map[string]any)
	if err := json.NewDecoder(r.Body).Decode(&answer); err != nil {
		u.t.Fatalf("%s: status %d: %v", method, r.StatusCode, err)
	}
	u.notes("POST "+method+" "+request, r.StatusCode, []any{answer}, nil)
	return answer
}

func (u *user) gets(path string) {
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
	u.notes("GET "+path, r.StatusCode, []any{string(text)}, nil)
}

// user runs one conch program and writes down what a script sees of it.
type user struct {
	// backupReader, if set, is the program that creates a cell from a backup.
	backupReader string

	t        *testing.T
	program  string
	endpoint string
	home     string // where commands keep what a login gave; empty: that of the test
	saw      []answer
}

// answer is one exit status, or HTTP status, with what came with it.
type answer struct {
	to   string
	code int
	said any // the JSON values of standard output and standard error, or their text
}

// process is a conch that goes on in the background.
type process struct {
	does  string
	cmd   *exec.Cmd
	lines *bufio.Reader
	errs  bytes.Buffer
	env   map[string]string // of the command that it runs
}

// sleeper is a command that prints its environment and goes on until a signal ends it.
var sleeper = []string{"sh", "-c", `env | grep ^CONCH_ | sort; echo; exec sleep 600`}

func (u *user) conch(program, words string, more ...string) *exec.Cmd {
	cmd := exec.CommandContext(u.t.Context(), program, append(strings.Fields(words), more...)...)
	for _, kv := range os.Environ() {
		if !strings.HasPrefix(kv, "CONCH_") {
			cmd.Env = append(cmd.Env, kv)
		}
	}
	// The release has a lock delay only where it is asked for, and none for elections.
	cmd.Env = append(cmd.Env, "CONCH_OUTPUT=json", "CONCH_LOCK_DELAY=0s")
	if u.home != "" {
		cmd.Env = append(cmd.Env, "HOME="+u.home, "XDG_CONFIG_HOME="+u.home, "XDG_STATE_HOME="+u.home)
	}
	if u.endpoint != "" {
		cmd.Env = append(cmd.Env, "CONCH_ENDPOINTS="+u.endpoint)
	}
	return cmd
}

// does runs a command to its end. Its words are written down, what is more is not.
func (u *user) does(words string, more ...string) { u.says("", words, more...) }

// says is does with standard input.
func (u *user) says(input, words string, more ...string) {
	u.t.Helper()
	var out, errs bytes.Buffer
	cmd := u.conch(u.program, words, more...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(input), &out, &errs
	if err := cmd.Run(); cmd.ProcessState == nil {
		u.t.Fatal(err)
	}
	u.notes(words, shellStatus(cmd.ProcessState), values(out.Bytes()), values(errs.Bytes()))
}

func (u *user) notes(to string, code int, out, errs []any) {
	u.saw = append(u.saw, answer{to, code, map[string]any{"out": out, "errors": errs}})
}

// until repeats a command until what it prints is as wanted, and writes that down.
func (u *user) until(words string, wanted func(map[string]any) bool) {
	u.t.Helper()
	u.poll(words, func(said []any) bool { return wanted(said[0].(map[string]any)) })
}

// untilAll is until for a command that prints several values, all of which must be as wanted.
func (u *user) untilAll(words string, wanted func(map[string]any) bool) {
	u.t.Helper()
	u.poll(words, func(said []any) bool {
		return !slices.ContainsFunc(said, func(v any) bool { return !wanted(v.(map[string]any)) })
	})
}

func (u *user) poll(words string, wanted func(said []any) bool) {
	u.t.Helper()
	ctx := within(u.t, time.Minute)
	for {
		out, err := u.conch(u.program, words).Output()
		if err != nil {
			u.t.Fatalf("%s: %v", words, err)
		}
		said := values(out)
		if wanted(said) {
			u.notes(words, 0, said, nil)
			return
		}
		select {
		case <-ctx.Done():
			u.t.Fatalf("%s: it stays %s", words, out)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// starts begins a command that goes on.
func (u *user) starts(program, words string, more ...string) *process {
	u.t.Helper()
	p := &process{does: words, cmd: u.conch(program, words, more...)}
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

// reads are the next lines that a process prints.
func (u *user) reads(p *process, lines int) (out []any) {
	u.t.Helper()
	for range lines {
		line, err := p.lines.ReadBytes('\n')
		if err != nil {
			u.t.Fatalf("%s: %v: %s", p.does, err, p.errs.String())
		}
		out = append(out, values(line)...)
	}
	u.notes(p.does, 0, out, nil)
	return out
}

// follows starts a command and reads as many lines as it is to print.
func (u *user) follows(lines int, words string) *process {
	u.t.Helper()
	p := u.starts(u.program, words)
	u.reads(p, lines)
	return p
}

// holds starts conch lock or conch elect, and waits until its command runs.
func (u *user) holds(words string) *process {
	u.t.Helper()
	p := u.starts(u.program, words+" --", sleeper...)
	u.runs(p)
	return p
}

// runs waits until the command runs that a process was given.
func (u *user) runs(p *process) {
	u.t.Helper()
	p.env = make(map[string]string)
	told := make(map[string]any)
	for {
		line, err := p.lines.ReadString('\n')
		if err != nil {
			u.t.Fatalf("%s: %v: %s", p.does, err, p.errs.String())
		}
		name, value, ok := strings.Cut(strings.TrimSpace(line), "=")
		if !ok {
			break
		}
		p.env[name], told[name] = value, value
	}
	u.notes("the environment under "+p.does, 0, []any{told}, nil)
}

// ends sends a signal, unless it is 0, and waits for the end of a process.
func (u *user) ends(p *process, sig syscall.Signal) {
	u.t.Helper()
	if sig != 0 {
		u.sends(p, sig)
	}
	rest, err := io.ReadAll(p.lines)
	if err != nil {
		u.t.Fatal(err)
	}
	_ = p.cmd.Wait()
	u.notes("the end of "+p.does, shellStatus(p.cmd.ProcessState), values(rest), values(p.errs.Bytes()))
}

func (u *user) sends(p *process, sig syscall.Signal) {
	u.t.Helper()
	if err := p.cmd.Process.Signal(sig); err != nil {
		u.t.Fatal(err)
	}
}

// values are the lines that are JSON.
func values(text []byte) []any {
	out := []any{}
	for line := range bytes.Lines(text) {
		var v any
		if json.Unmarshal(line, &v) == nil {
			out = append(out, v)
		}
	}
	return out
}
