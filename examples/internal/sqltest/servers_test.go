package sqltest

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/postgres"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "worker" {
		fmt.Fprintln(os.Stderr, runWorker(os.Args[2], os.Args[3], os.Args[4], fencingRule(os.Args[5]), os.Args[6]))
		os.Exit(1)
	}
	testenv.Reset()
	os.Exit(runTests(m))
}

// conchBinary builds conch on first use, and returns its path.
var conchBinary func() (string, error)

func runTests(m *testing.M) int {
	dir, err := os.MkdirTemp("", "sqltest-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	conchBinary = sync.OnceValues(func() (string, error) { return cluster.Build(context.Background(), dir) })
	return m.Run()
}

func requireNoError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// findProgram assigns the test to the suite sql, and returns the path of a program.
func findProgram(t *testing.T, name string) string {
	t.Helper()
	tier.Require(t, tier.SQL, "needs "+name)
	return programs.Path(t, name)
}

// startInBackground starts a process that is killed at the end of the test.
func startInBackground(t *testing.T, cmd *exec.Cmd, user *syscall.Credential) {
	t.Helper()
	cmd.SysProcAttr = cluster.ProcessAttributes()
	cmd.SysProcAttr.Credential = user
	requireNoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
}

func openDB(t testing.TB, driver, dsn string) *sql.DB {
	t.Helper()
	db, err := sql.Open(driver, dsn)
	requireNoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	poll.Eventually(t, "a connection to "+dsn, func() bool { return db.Ping() == nil })
	return db
}

func execAll(t testing.TB, db *sql.DB, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		if _, err := db.Exec(statement); err != nil {
			t.Fatalf("the SQL statement %q failed: %v", statement, err)
		}
	}
}

func queryInt(t testing.TB, db *sql.DB, query string) (n int) {
	t.Helper()
	requireNoError(t, db.QueryRow(query).Scan(&n))
	return n
}

func buildConch(t testing.TB) string {
	t.Helper()
	binary, err := conchBinary()
	requireNoError(t, err)
	return binary
}

// pgServer is a PostgreSQL server with the unprivileged roles app and other.
type pgServer struct {
	*postgres.Server
	admin     *sql.DB
	conch     string // the path of the conch binary
	databases int
}

func startPostgres(t testing.TB) *pgServer {
	t.Helper()
	s := &pgServer{Server: postgres.StartForTest(t), conch: buildConch(t)}
	s.admin = openDB(t, "pgx", s.DSN("conch", "postgres"))
	execAll(t, s.admin, "CREATE ROLE app LOGIN", "CREATE ROLE other LOGIN")
	return s
}

// newDatabase returns the name of an empty database that belongs to the role app.
func (s *pgServer) newDatabase(t testing.TB) string {
	t.Helper()
	s.databases++
	name := fmt.Sprint("test", s.databases)
	execAll(t, s.admin, "CREATE DATABASE "+name+" OWNER app")
	return name
}

// installFence runs the script of conch fence sql twice, because the script must be idempotent.
func (s *pgServer) installFence(t *testing.T, db *sql.DB) {
	t.Helper()
	script := s.fenceScript(t)
	execAll(t, db, script, script)
}

// fenceScript returns the output of conch fence sql.
func (s *pgServer) fenceScript(t testing.TB) string {
	t.Helper()
	script, err := exec.Command(s.conch, "fence", "sql").Output()
	requireNoError(t, err)
	return string(script)
}

// startPgBouncer returns the DSN of a database behind PgBouncer in transaction mode.
func (s *pgServer) startPgBouncer(t *testing.T, database string) string {
	t.Helper()
	binary := findProgram(t, "pgbouncer")
	port := 6000 + s.databases // only names the socket
	config := filepath.Join(s.Dir, database+".ini")
	text := fmt.Sprintf("[databases]\n%s = host=%s user=app\n[pgbouncer]\nunix_socket_dir = %[2]s\nlisten_port = %d\n"+
		"auth_type = any\npool_mode = transaction\n", database, s.Dir, port)
	requireNoError(t, os.WriteFile(config, []byte(text), 0o644))
	startInBackground(t, exec.Command(binary, config), s.User)
	return fmt.Sprintf("%s&port=%d&default_query_exec_mode=exec", s.DSN("app", database), port)
}

// startMariaDB returns the socket and the DSN of a server with the empty database app.
func startMariaDB(t *testing.T) (socket, dsn string) {
	t.Helper()
	binary := findProgram(t, "mariadbd")
	dir, err := os.MkdirTemp("/tmp", "conch-mariadb-") // the path of a socket must be short
	requireNoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	socket = filepath.Join(dir, "socket")
	args := strings.Fields(
		"--no-defaults --skip-networking --skip-grant-tables --innodb-log-file-size=8M --innodb-flush-log-at-trx-commit=0")
	if os.Geteuid() == 0 {
		args = append(args, "--user=root")
	}
	startInBackground(t, exec.Command(binary, append(args, "--datadir="+dir, "--socket="+socket)...), nil)
	execAll(t, openDB(t, "mysql", "root@unix("+socket+")/"), "CREATE DATABASE app")
	return socket, "root@unix(" + socket + ")/app"
}

// startConch returns the endpoints of a new cluster.
func startConch(t *testing.T, binary string) string {
	t.Helper()
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: t.TempDir()})
	requireNoError(t, err)
	t.Cleanup(func() { c.Close() })
	requireNoError(t, c.Start(t.Context()))
	return strings.Join(c.Endpoints(), ",")
}
