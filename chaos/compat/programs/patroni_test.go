package programs

import (
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestPatroniPrimarySurvivesConchFailoverAndReplicaTakesOver checks that the primary keeps its role when Conch's leader is killed, and that
// the replica takes over when the primary's machine dies.
func TestPatroniPrimarySurvivesConchFailoverAndReplicaTakesOver(t *testing.T) {
	tier.Require(t, tier.Compat, "runs Patroni through two failovers")
	programs.Require(t, "patroni")
	initdb, err := filepath.EvalSymlinks(programs.Path(t, "postgresql")) // The PATH may have links to only some of the binaries.
	check(t, err)
	postgresBin := filepath.Dir(initdb)
	for backend, library := range map[string]string{"etcd3": "python3-etcd", "zookeeper": "python3-kazoo", "consul": "python3-consul"} {
		t.Run(backend, func(t *testing.T) {
			programs.Require(t, library)
			t.Parallel() // The test mostly waits.
			c := startConch(t)
			store := fmt.Sprintf(`%s: {hosts: ["%s"]}`, backend, strings.Join(c.Endpoints(), `", "`))
			if backend == "consul" {
				store = fmt.Sprintf("consul: {host: %q}", c.balancer)
			}
			first := startPatroni(t, "first", store, postgresBin)
			poll.Eventually(t, "a primary", func() bool { return first.passesCheck("/primary") })
			second := startPatroni(t, "second", store, postgresBin)
			poll.Eventually(t, "a replica", func() bool { return second.passesCheck("/replica") })

			check(t, c.leader.Kill())
			renewals := func() int { return strings.Count(first.readLog(), "the leader with the lock") }
			before := renewals()
			poll.Eventually(t, "the primary to renew its lock", func() bool { return renewals() >= before+3 })
			if second.passesCheck("/primary") {
				t.Fatal("the replica became the primary when Conch's leader was killed, want it to stay a replica")
			}
			if strings.Contains(first.readLog(), "demot") {
				t.Fatal("the primary logged a demotion when Conch's leader was killed, want it to keep its role")
			}

			check(t, first.Process.Kill())
			stopPostgres(first.Dir)
			poll.Eventually(t, "the replica to take over", func() bool { return second.passesCheck("/primary") })
		})
	}
}

func startPatroni(t *testing.T, name, store, postgresBin string) *server {
	ports, err := cluster.FreePorts(2)
	check(t, err)
	dir, err := os.MkdirTemp("", "patroni-") // Unlike t.TempDir, this directory is reachable by another user.
	check(t, err)
	t.Cleanup(func() {
		stopPostgres(dir)
		_ = os.RemoveAll(dir)
	})
	check(t, os.WriteFile(filepath.Join(dir, "patroni.yml"), fmt.Appendf(nil, `
scope: demo
name: %[1]s
%[2]s
restapi: {listen: "127.0.0.1:%[3]d", connect_address: "127.0.0.1:%[3]d"}
bootstrap:
  dcs: {ttl: 30, loop_wait: 2, retry_timeout: 10}
  initdb: [no-sync, {auth: trust}, {locale: C}]
postgresql:
  listen: 127.0.0.1:%[4]d
  connect_address: 127.0.0.1:%[4]d
  data_dir: %[5]s/data
  pgpass: %[5]s/pgpass
  bin_dir: %[6]s
  parameters: {unix_socket_directories: %[5]s, fsync: "off"}
  basebackup: {checkpoint: fast}
  authentication: {superuser: {username: postgres}, replication: {username: postgres}}
`, name, store, ports[0], ports[1], dir, postgresBin), 0o644))
	cmd := exec.Command("patroni", "patroni.yml")
	cmd.Dir, cmd.SysProcAttr = dir, cluster.ProcessAttributes()
	if os.Geteuid() == 0 { // PostgreSQL does not run as root
		nobody, err := user.Lookup("nobody")
		check(t, err)
		uid, _ := strconv.Atoi(nobody.Uid)
		gid, _ := strconv.Atoi(nobody.Gid)
		check(t, os.Chown(dir, uid, gid))
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	}
	return startServer(t, cmd, fmt.Sprint("http://127.0.0.1:", ports[0]))
}

// stopPostgres stops PostgreSQL immediately. PostgreSQL outlives the Patroni process that started it.
func stopPostgres(dir string) {
	text, _ := os.ReadFile(filepath.Join(dir, "data", "postmaster.pid")) // The file is missing if PostgreSQL is not running.
	line, _, _ := strings.Cut(string(text), "\n")
	if pid, _ := strconv.Atoi(line); pid > 1 {
		_ = syscall.Kill(pid, syscall.SIGQUIT)
	}
}
