package sqltest

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/programs"
)

// This file has the servers and processes for the tests of --fence.

// fenceRig is a Conch node, and a PostgreSQL server on a loopback port. The role app needs no password. The role secured needs
// securedPassword and TLS.
type fenceRig struct {
	*pgServer
	port        string
	endpoints   string
	nodeDir     string // the node's data directory
	certificate string // the file of the server's self-signed certificate, which is valid for 127.0.0.1
}

const securedPassword = "hunter2-SECRET"

func startFenceRig(t *testing.T) *fenceRig {
	t.Helper()
	r := &fenceRig{pgServer: startPostgres(t), port: freePort(t), nodeDir: filepath.Join(t.TempDir(), "node")}
	execAll(t, r.admin, "CREATE ROLE secured LOGIN IN ROLE app PASSWORD '"+securedPassword+"'")
	r.certificate = filepath.Join(r.Dir, "data", "server.crt")
	const listenOnTCP = `
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=127.0.0.1 -addext subjectAltName=IP:127.0.0.1 \
			-keyout data/server.key -out data/server.crt
		printf '%s\n' 'hostssl all secured 127.0.0.1/32 scram-sha-256' 'host all app,conch 127.0.0.1/32 trust' >data/pg_hba.conf
		"$0/pg_ctl" -D data -l server.log -w -o "-p $1 -k '' -c listen_addresses=127.0.0.1 -c ssl=on -c fsync=off" restart`
	restart := exec.Command("sh", "-ec", listenOnTCP, r.Bin, r.port)
	restart.Dir, restart.SysProcAttr = r.Dir, &syscall.SysProcAttr{Credential: r.User}
	mustSucceed(t, restart)
	r.admin = openDB(t, "pgx", postgresURL("conch", r.port, "postgres"))

	r.endpoints = "127.0.0.1:" + freePort(t)
	node := startProcess(t, exec.Command(r.conch, "serve", "--data-dir", r.nodeDir, "--listen-client", r.endpoints,
		"--listen-peer", "127.0.0.1:"+freePort(t)))
	node.await(t, "ready "+r.endpoints)
	return r
}

func postgresURL(userinfo, port, database string) string {
	return "postgresql://" + userinfo + "@127.0.0.1:" + port + "/" + database
}

func mustSucceed(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s failed with %v, want exit code 0; it printed:\n%s", cmd, err, out)
	}
}

// bank is a database with the table account, which has a balance of 100 and is protected by the name deposits.
type bank struct {
	shell // has conch and psql on its PATH, and the database in its PG variables
	rig   *fenceRig
	name  string
	db    *sql.DB
}

func (r *fenceRig) newBank(t *testing.T) bank {
	t.Helper()
	b := bank{rig: r, name: r.newDatabase(t)}
	b.db = openDB(t, "pgx", postgresURL("app", r.port, b.name))
	r.installFence(t, b.db)
	execAll(t, b.db, "CREATE TABLE account AS SELECT 100 AS balance", "CALL conch_fence_protect('account', 'deposits')")
	b.shell = shell{dir: t.TempDir(), env: []string{
		"PATH=" + strings.Join([]string{filepath.Dir(r.conch), r.Bin, os.Getenv("PATH")}, ":"),
		"CONCH_ENDPOINTS=" + r.endpoints, "CONCH_TIMEOUT=1m", "CONCH_TTL=2m", "CONCH_LOCK_DELAY=0",
		"PGHOST=127.0.0.1", "PGPORT=" + r.port, "PGUSER=app", "PGDATABASE=" + b.name, "DATABASE_URL=",
	}}
	return b
}

// with returns the bank with further NAME=VALUE entries in its environment.
func (b bank) with(env ...string) bank {
	b.env = slices.Concat(b.env, env)
	return b
}

func (b bank) wantBalance(t *testing.T, want int) {
	t.Helper()
	if got := queryInt(t, b.db, "SELECT balance FROM account"); got != want {
		t.Errorf("the balance is %d, want %d", got, want)
	}
}

// startPooler returns the port of a PgBouncer in transaction mode, whose clients all share one server connection.
func (b bank) startPooler(t *testing.T, settings string) (port string) {
	t.Helper()
	binary := programs.Path(t, "pgbouncer")
	port = freePort(t)
	config := filepath.Join(b.rig.Dir, "pooler-"+port+".ini")
	text := fmt.Sprintf("[databases]\n%s = host=127.0.0.1 port=%s user=app\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = %s\n"+
		"unix_socket_dir =\nauth_type = any\npool_mode = transaction\ndefault_pool_size = 1\n%s\n", b.name, b.rig.port, port, settings)
	requireNoError(t, os.WriteFile(config, []byte(text), 0o644))
	startInBackground(t, exec.Command(binary, config), b.rig.User)
	openDB(t, "pgx", postgresURL("app", port, b.name))
	return port
}

// start starts a command line of the shell. The process is that of the command itself.
func (b bank) start(t *testing.T, line string) *process {
	t.Helper()
	cmd := exec.Command("sh", "-c", "exec "+line)
	cmd.Dir, cmd.Env = b.dir, append(os.Environ(), b.env...)
	return startProcess(t, cmd)
}

// expect runs a command line, checks its exit code and that its output contains a text, and returns the output.
func (b bank) expect(t *testing.T, line string, code int, text string) string {
	t.Helper()
	return b.start(t, line).wantExit(t, code, text)
}

// breakLock takes the lock deposits from its holder.
func (b bank) breakLock(t *testing.T) {
	t.Helper()
	token := queryInt(t, b.db, "SELECT greatest(token, next) FROM conch_fence WHERE resource = 'deposits'")
	b.expect(t, fmt.Sprint("conch locks break deposits --force --reason test --token ", token), 0, "")
}

// process is a running command. It is killed at the end of the test.
type process struct {
	cmd    *exec.Cmd
	stdin  io.Writer
	log    string // the file with standard output and standard error
	exited chan struct{}
}

func startProcess(t *testing.T, cmd *exec.Cmd) *process {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	requireNoError(t, err)
	defer log.Close()
	p := &process{cmd: cmd, log: log.Name(), exited: make(chan struct{})}
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, cluster.ProcessAttributes()
	p.stdin, err = cmd.StdinPipe()
	requireNoError(t, err)
	requireNoError(t, cmd.Start())
	go func() {
		defer close(p.exited)
		_ = cmd.Wait() // wantExit checks the exit code.
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		<-p.exited
	})
	return p
}

func (p *process) output() string {
	text, _ := os.ReadFile(p.log)
	return string(text)
}

func (p *process) hasExited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// await waits until the output contains a text.
func (p *process) await(t *testing.T, text string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	_ = poll.Until(ctx, text, func() bool { return p.hasExited() || strings.Contains(p.output(), text) })
	if out := p.output(); !strings.Contains(out, text) {
		t.Fatalf("%s printed %q, want it to contain %q", p.cmd, out, text)
	}
}

// proceed sends the line of input that a deposit waits for between its read and its write.
func (p *process) proceed(t *testing.T) {
	t.Helper()
	_, err := io.WriteString(p.stdin, "\n")
	requireNoError(t, err)
}

func (p *process) signal(t *testing.T, sig syscall.Signal) {
	t.Helper()
	requireNoError(t, p.cmd.Process.Signal(sig))
}

// wantExit waits for the process, checks its exit code and that its output contains a text, and returns the output. The code of a
// process that a signal killed is -1.
func (p *process) wantExit(t *testing.T, code int, text string) string {
	t.Helper()
	select {
	case <-p.exited:
	case <-time.After(poll.Timeout):
		t.Fatalf("%s is still running, want the exit code %d\n%s", p.cmd, code, p.output())
	}
	out := p.output()
	if got := p.cmd.ProcessState.ExitCode(); got != code {
		t.Fatalf("%s exited with the code %d, want %d\n%s", p.cmd, got, code, out)
	}
	if !strings.Contains(out, text) {
		t.Fatalf("%s printed %q, want it to contain %q", p.cmd, out, text)
	}
	return out
}
