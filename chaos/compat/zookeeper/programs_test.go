package zookeeper

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/internal/testing/cluster"
	"github.com/conch-lock/conch/internal/testing/poll"
)

// fetch returns the body of an answer with status 200, and otherwise nothing. With a body it posts JSON.
func fetch(t *testing.T, url, body string) string {
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	q := must[*http.Request](t)(http.NewRequestWithContext(within(t), method, url, strings.NewReader(body)))
	q.Header.Set("Content-Type", "application/json")
	r, err := http.DefaultClient.Do(q)
	if err != nil {
		return ""
	}
	defer r.Body.Close()
	if b, _ := io.ReadAll(r.Body); r.StatusCode == http.StatusOK {
		return string(b)
	}
	return ""
}

// TestSolr makes a collection below a chroot, and goes on to write and query it when Conch's leader is killed.
func TestSolr(t *testing.T) {
	needs(t, "solr")
	c, dir := conch(t, 3), t.TempDir()
	must[string](t)(dial(t, addresses(c), nil).Create("/solr", nil, 0, open))
	ports := must[[]int](t)(cluster.FreePorts(2))
	for name, value := range map[string]string{"SOLR_LOGS_DIR": dir, "SOLR_PID_DIR": dir, "STOP_PORT": strconv.Itoa(ports[1]), "SOLR_ULIMIT_CHECKS": "false"} {
		t.Setenv(name, value)
	}
	base := fmt.Sprint("http://127.0.0.1:", ports[0])
	background(t, exec.Command("solr", "start", "--foreground", "--force", "--host", "127.0.0.1", "-p", strconv.Itoa(ports[0]), "--solr-home", dir, "-z", addresses(c)+"/solr"))
	poll.Eventually(t, "Solr to serve", func() bool {
		return strings.Contains(fetch(t, base+"/solr/admin/collections?action=CLUSTERSTATUS", ""), "_solr")
	})
	contains(t, fetch(t, base+"/solr/admin/zookeeper/status", ""), `"status":"green"`, `"mode":"ensemble"`)
	contains(t, fetch(t, base+"/solr/admin/collections?action=CREATE&name=books&numShards=2", ""), `"success"`)
	for i, title := range []string{"Before", "After"} {
		poll.Eventually(t, "Solr to take a document", func() bool {
			return fetch(t, base+"/solr/books/update?commit=true", fmt.Sprintf(`[{"id":"%d","field%d":"%s"}]`, i, i, title)) != "" // a new field changes the schema
		})
		contains(t, fetch(t, base+"/solr/books/select?q=*:*", ""), title, fmt.Sprintf(`"numFound":%d`, i+1))
		if i == 0 {
			check(t, must[*cluster.Node](t)(c.Leader(within(t))).Kill())
		}
	}
}

// TestPatroni runs two PostgreSQL servers. The primary stays when Conch's leader is killed, and when it stops the other takes over.
func TestPatroni(t *testing.T) {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	initdb := append(found, "/usr/lib/postgresql/VERSION/bin/initdb")[0]
	needs(t, "patroni", "/usr/lib/python3/dist-packages/kazoo", initdb)
	c, ports := conch(t, 3), must[[]int](t)(cluster.FreePorts(4))
	start := func(i int) (p *process, api string) {
		dir := must[string](t)(os.MkdirTemp("", "patroni-")) // one that another user can reach
		t.Cleanup(func() {
			// PostgreSQL leaves the group of Patroni.
			if text, err := os.ReadFile(filepath.Join(dir, "data", "postmaster.pid")); err == nil {
				pid := must[int](t)(strconv.Atoi(strings.Fields(string(text))[0]))
				_ = syscall.Kill(pid, syscall.SIGQUIT) // it may have ended
			}
			_ = os.RemoveAll(dir)
		})
		cmd := exec.Command("patroni", file(t, dir, "patroni.yml", `
scope: demo
name: pg%[1]d
zookeeper: {hosts: [%[2]s]}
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
`, i, `"`+strings.Join(c.Endpoints(), `","`)+`"`, ports[2*i], ports[2*i+1], dir, filepath.Dir(initdb)))
		if cmd.Dir = dir; os.Geteuid() == 0 { // PostgreSQL refuses root
			u := must[*user.User](t)(user.Lookup("nobody"))
			uid, gid := must[int](t)(strconv.Atoi(u.Uid)), must[int](t)(strconv.Atoi(u.Gid))
			check(t, os.Chown(dir, uid, gid))
			cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}
		}
		return background(t, cmd), fmt.Sprint("http://127.0.0.1:", ports[2*i])
	}
	first, firstAPI := start(0)
	poll.Eventually(t, "a primary", func() bool { return fetch(t, firstAPI+"/primary", "") != "" })
	_, secondAPI := start(1)
	poll.Eventually(t, "a replica", func() bool { return fetch(t, secondAPI+"/replica", "") != "" })

	check(t, must[*cluster.Node](t)(c.Leader(within(t))).Kill())
	const leads = "the leader with the lock"
	rounds := strings.Count(first.output(), leads)
	poll.Eventually(t, "more rounds of the primary", func() bool { return strings.Count(first.output(), leads) >= rounds+3 })
	if fetch(t, secondAPI+"/primary", "") != "" || strings.Contains(first.output(), "demot") {
		t.Fatal("the primary has changed with Conch's leader")
	}
	check(t, first.Process.Signal(syscall.SIGTERM))
	poll.Eventually(t, "the replica to take over", func() bool { return fetch(t, secondAPI+"/primary", "") != "" })
}
