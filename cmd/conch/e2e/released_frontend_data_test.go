package e2e

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// frontendCell serves ZooKeeper, Redis and Terraform in TestCurrentBinaryServesFrontendDataWrittenByRelease. The cell default serves
// etcd and Consul.
const frontendCell = "frontends"

// TestCurrentBinaryServesFrontendDataWrittenByRelease has a release write data through every frontend into two cells. Today's binary
// must return the same data through the same frontends, whether it starts from the log, from snapshots or from backups.
func TestCurrentBinaryServesFrontendDataWrittenByRelease(t *testing.T) {
	tier.Require(t, tier.CI, "restarts and restores a node of each release")
	t.Parallel()
	for _, r := range released.All {
		if r.Level >= 4 { // earlier releases have neither cells nor most of the frontends
			t.Run(r.Commit, func(t *testing.T) {
				releasedFrontendData(t, r)
			})
		}
	}
}

func releasedFrontendData(t *testing.T, r released.Release) {
	old, dir := r.NeedProgram(t), t.TempDir()
	cells := []string{"default", frontendCell}
	c := frontendNode(t, old)
	n := c.Nodes()[0]
	startAll(t, c)
	mustRun(t, old, n, "cells create "+frontendCell)
	awaitCellLevel(t, n, frontendCell, r.Level, "")
	f := &frontends{t: t, node: n}
	f.writeData()
	durable, leased := f.readDurable(), f.readLeased()
	for _, cell := range cells {
		mustRun(t, old, n, "--cell "+cell+" snapshot save", filepath.Join(dir, cell+".backup"))
	}
	must(t, n.Kill())
	logOnly := filepath.Join(dir, "log")
	must(t, os.RemoveAll(filepath.Join(n.Data, "local", "socket"))) // CopyFS cannot copy a socket
	must(t, os.CopyFS(logOnly, os.DirFS(n.Data)))

	startAll(t, c)
	for _, cell := range cells {
		forceSnapshot(t, c, cell)
	}
	must(t, n.Kill())

	// open starts today's binary on a data directory. The node keeps its addresses, which are part of the data.
	_, newest := coordinator.Levels()
	open := func(t *testing.T, data string) *frontends {
		n.Binary, n.Data = binary, data
		t.Cleanup(func() { must(t, n.Kill()) })
		startAll(t, c)
		return &frontends{t: t, node: n, consulSession: f.consulSession}
	}
	for _, source := range []struct{ name, data string }{{"snapshot", n.Data}, {"log", logOnly}} {
		t.Run(source.name, func(t *testing.T) {
			f := open(t, source.data)
			awaitCellLevel(t, n, frontendCell, newest, "")
			f.compareReads(durable, f.readDurable())
			f.compareReads(leased, f.readLeased())
			f.continueWork()

			// The node serves the cell shortly before the status stops listing the node as starting.
			waitForSuccess(t, "conch status --check", func() error {
				args := []string{"status", "--check", "--cell", frontendCell, "--endpoints", n.Endpoint}
				return runConch(timeoutContext(t, time.Minute), "", nil, args...).err()
			})

			// A cell from before level 5 lists client addresses until an operator turns that off. The note does not fail the check.
			hasNote := func() bool {
				return strings.Contains(mustRun(t, binary, n, "--cell "+frontendCell+" status --check"), "--zookeeper-addresses off")
			}
			if got, want := hasNote(), r.Level < 5; got != want {
				t.Errorf("conch status --check has %s about --zookeeper-addresses, want %s",
					choose(got, "a note", "no note"), choose(want, "a note", "no note"))
			}
			mustRun(t, binary, n, "--cell "+frontendCell+" settings --zookeeper-addresses off")
			if hasNote() {
				t.Error("conch status --check still suggests --zookeeper-addresses off after that was set, want no such note")
			}
		})
	}
	t.Run("backup", func(t *testing.T) {
		data := filepath.Join(dir, "restored")
		mustRun(t, binary, n, "snapshot restore --name n1 --peer "+n.Peer+" --data-dir", data, filepath.Join(dir, "default.backup"))

		if r == released.Newest() { // The restored directory must open in that release, so that a rollback remains possible.
			n.Binary, n.Data = old, data
			startAll(t, c)
			must(t, n.Kill())
		}

		f := open(t, data)
		mustRun(t, binary, n, "cells create "+frontendCell+" --from", filepath.Join(dir, frontendCell+".backup"))
		awaitCellLevel(t, n, frontendCell, newest, "")
		f.compareReads(durable, f.readDurable())
	})
}

// frontendNode prepares a cluster of one node with all frontends enabled.
func frontendNode(t *testing.T, program string) *cluster.Cluster {
	t.Helper()
	c, err := cluster.New(cluster.Config{
		Binary: program, Dir: t.TempDir(), Nodes: 1,
		Args: []string{"--consul-cell", "default", "--zookeeper-cell", frontendCell, "--redis-cell", frontendCell},
	})
	must(t, err)
	closeAtCleanup(t, c)
	return c
}

// forceSnapshot writes to a cell until its node has a snapshot that is newer than all earlier writes.
func forceSnapshot(t *testing.T, c *cluster.Cluster, cell string) {
	t.Helper()
	snapshots := func() []string {
		names, err := filepath.Glob(filepath.Join(c.Nodes()[0].Data, "cells", cell, "*", "*.snap"))
		must(t, err)
		return names
	}
	client, ctx, before := dialCell(t, c, cell), timeoutContext(t, 30*time.Second), snapshots()
	for written := 0; slices.Equal(snapshots(), before); written++ {
		if written < 20 { // a node takes a snapshot after 16 MiB of entries
			cluster.MustPut(t, client, "filler", make([]byte, 1<<20))
		} else if !sleepContext(ctx, 20*time.Millisecond) {
			t.Fatalf("timed out waiting for a new snapshot of cell %s; its snapshots are still %q", cell, before)
		}
	}
}

// frontends writes and reads data through all frontends of a node.
type frontends struct {
	t             *testing.T
	node          *cluster.Node
	consulSession string
}

// frontendRead is the response to a read, without the values that may change.
type frontendRead struct {
	request  string
	response any
}

const (
	terraformState  = "/terraform/team-a/prod?cell=" + frontendCell
	terraformLocked = "/terraform/team-a/locked?cell=" + frontendCell
	terraformRun    = `{"ID": "run-1", "Who": "ann@desk", "Operation": "apply"}`
	etcdLease       = "4711"
)

func (f *frontends) writeData() {
	f.httpRequest("POST", "/v3/kv/put", etcdPut("etcd/a", "first", "0"), 200)
	f.httpRequest("POST", "/v3/kv/put", etcdPut("etcd/a", "second", "0"), 200)
	f.httpRequest("POST", "/v3/lease/grant", `{"TTL": 3600, "ID": `+etcdLease+`}`, 200)
	f.httpRequest("POST", "/v3/kv/put", etcdPut("leased/etcd", "leased", etcdLease), 200)
	f.httpRequest("POST", "/v3/lock/lock", `{"name": "`+base64Of("leased/lock")+`", "lease": `+etcdLease+`}`, 200)

	f.httpRequest("PUT", "/v1/kv/config/limit?flags=42", "twelve", 200)
	var session struct{ ID string }
	must(f.t, json.Unmarshal([]byte(f.httpRequest("PUT", "/v1/session/create", `{"Name": "worker", "TTL": "3600s"}`, 200)), &session))
	f.consulSession = session.ID
	f.httpRequest("PUT", "/v1/kv/jobs/report?acquire="+session.ID, "running", 200)

	f.httpRequest("POST", terraformState, `{"version": 4, "serial": 7, "lineage": "small"}`, 200)
	f.httpRequest("POST", strings.Replace(terraformState, "prod", "large", 1), largeTerraformState, 200)
	f.httpRequest("LOCK", terraformLocked, terraformRun, 200)

	f.httpRequest("PUT", "/keys/rest%2Fa", "in default", 200)
	f.httpRequest("PUT", "/keys/rest%2Fa?cell="+frontendCell, "in the second cell", 200)

	f.redisCommand("SET plain value")
	f.redisCommand("INCRBY fence 41")
	f.redisCommand("SET jobs:report holder NX PX 3600000")

	conn := f.dialZooKeeper()
	defer conn.Close()
	acl := zk.WorldACL(zk.PermAll)
	_, err := conn.Create("/app", []byte("first"), 0, acl)
	must(f.t, err)
	_, err = conn.Set("/app", []byte("second"), 0)
	must(f.t, err)
	for range 2 {
		_, err = conn.Create("/app/item-", []byte("item"), zk.FlagSequence, acl)
		must(f.t, err)
	}
}

// largeTerraformState is larger than a value may be, so the frontend stores it compressed.
var largeTerraformState = `{"version": 4, "lineage": "` + strings.Repeat("large ", 400_000) + `"}`

// readDurable reads the data that belongs to no session, and so survives a restore.
func (f *frontends) readDurable() []frontendRead {
	f.t.Helper()
	large := f.httpRequest("GET", strings.Replace(terraformState, "prod", "large", 1), "", 200)
	if large != largeTerraformState {
		f.t.Errorf("the large Terraform state (%d bytes) differs from the stored one (%d bytes)", len(large), len(largeTerraformState))
	}
	conn := f.dialZooKeeper()
	defer conn.Close()
	data, stat, err := conn.Get("/app")
	must(f.t, err)
	children, _, err := conn.Children("/app")
	must(f.t, err)
	slices.Sort(children)
	return []frontendRead{
		f.checkRead("etcd key", f.httpRequest("POST", "/v3/kv/range", `{"key": "`+base64Of("etcd/a")+`"}`, 200), base64Of("second")),
		f.checkRead("Consul key", f.httpRequest("GET", "/v1/kv/config/limit", "", 200), base64Of("twelve"), `"Flags":42`),
		f.checkRead("Terraform state", f.httpRequest("GET", terraformState, "", 200), "small"),
		f.checkRead("REST key", f.httpRequest("GET", "/keys/rest%2Fa", "", 200), "in default"),
		f.checkRead("REST key of a cell", f.httpRequest("GET", "/keys/rest%2Fa?cell="+frontendCell, "", 200), "in the second cell"),
		f.checkRead("Redis string", f.redisCommand("GET plain"), "value"),
		f.checkRead("Redis counter", f.redisCommand("GET fence"), "41"),
		f.checkRead("ZooKeeper node", fmt.Sprintf("%s %+v %s", data, *stat, children), "second", "item-0000000001"),
	}
}

// readLeased reads the data that belongs to sessions.
func (f *frontends) readLeased() []frontendRead {
	f.t.Helper()
	if ttl, err := strconv.Atoi(f.redisCommand("TTL jobs:report")); err != nil {
		f.t.Errorf("the TTL of the Redis lock is not a number: %v", err)
	} else if ttl <= 0 || ttl > 3600 {
		f.t.Errorf("the Redis lock has a TTL of %d s, want 1 to 3600 s", ttl)
	}
	return []frontendRead{
		f.checkRead("etcd keys of a lease", f.httpRequest("POST", "/v3/kv/range",
			`{"key": "`+base64Of("leased/")+`", "range_end": "`+base64Of("leased0")+`"}`, 200), `"count":"2"`, etcdLease),
		f.checkRead("Consul lock", f.httpRequest("GET", "/v1/kv/jobs/report", "", 200), f.consulSession),
		f.checkRead("Consul session", f.httpRequest("GET", "/v1/session/info/"+f.consulSession, "", 200), "worker"),
		f.checkRead("Terraform lock", f.httpRequest("LOCK", terraformLocked, `{"ID": "run-2"}`, http.StatusLocked), "ann@desk"),
		f.checkRead("Redis lock", f.redisCommand("GET jobs:report"), "holder"),
	}
}

// continueWork checks that counters continue, and that the holders can give up the locks that the release granted.
func (f *frontends) continueWork() {
	f.t.Helper()
	f.checkRead("Redis counter", f.redisCommand("INCR fence"), "42")
	f.checkRead("Redis unlock", f.redisCommand("DEL jobs:report"), "1")
	f.checkRead("Consul unlock", f.httpRequest("PUT", "/v1/kv/jobs/report?release="+f.consulSession, "", 200), "true")
	f.httpRequest("UNLOCK", terraformLocked, terraformRun, 200)
	f.httpRequest("LOCK", terraformLocked, `{"ID": "run-2"}`, 200)
	f.httpRequest("POST", "/v3/lease/revoke", `{"ID": `+etcdLease+`}`, 200)
	f.httpRequest("GET", "/keys/leased%2Fetcd", "", http.StatusNotFound)
	conn := f.dialZooKeeper()
	defer conn.Close()
	name, err := conn.Create("/app/item-", nil, zk.FlagSequence, zk.WorldACL(zk.PermAll))
	must(f.t, err)
	f.checkRead("ZooKeeper sequence", name, "/app/item-0000000002")
}

// checkRead checks that a response contains what was written. It drops the revision of the cell, which keeps growing.
func (f *frontends) checkRead(request, response string, wants ...string) frontendRead {
	f.t.Helper()
	for _, want := range wants {
		if !strings.Contains(response, want) {
			f.t.Errorf("%s: the response is %s, want it to contain %s", request, response, want)
		}
	}
	var parsed any
	if json.Unmarshal([]byte(response), &parsed) != nil {
		return frontendRead{request, response}
	}
	if object, ok := parsed.(map[string]any); ok {
		for _, name := range []string{"header", "revision", "compactedRevision"} {
			delete(object, name)
		}
	}
	return frontendRead{request, parsed}
}

// compareReads requires every value that the release returned. Additional JSON fields are allowed.
func (f *frontends) compareReads(want, got []frontendRead) {
	f.t.Helper()
	for i, w := range want {
		if !containsJSON(got[i].response, w.response) {
			f.t.Errorf("%s: the response is %s, want all values of the release's response %s",
				w.request, toJSON(got[i].response), toJSON(w.response))
		}
	}
}

// containsJSON reports whether got equals want, except for additional fields in objects.
func containsJSON(got, want any) bool {
	switch want := want.(type) {
	case map[string]any:
		object, ok := got.(map[string]any)
		for name, value := range want {
			ok = ok && containsJSON(object[name], value)
		}
		return ok
	case []any:
		list, ok := got.([]any)
		return ok && slices.EqualFunc(list, want, containsJSON)
	}
	return got == want
}

// httpRequest sends a request that must get a status, and returns the body of the response.
func (f *frontends) httpRequest(method, path, body string, status int) string {
	f.t.Helper()
	request, err := http.NewRequestWithContext(timeoutContext(f.t, 30*time.Second), method,
		"http://"+f.node.Endpoint+path, strings.NewReader(body))
	must(f.t, err)
	request.Close = true // the node is restarted between requests
	response, err := http.DefaultClient.Do(request)
	must(f.t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	must(f.t, err)
	if response.StatusCode != status {
		f.t.Fatalf("%s %s returned status %d, want %d: %.500s", method, path, response.StatusCode, status, text)
	}
	return string(text)
}

// redisCommand sends a command that must succeed, and returns its string or integer response.
func (f *frontends) redisCommand(command string) string {
	f.t.Helper()
	conn, err := net.Dial("tcp", f.node.Endpoint)
	must(f.t, err)
	defer conn.Close()
	must(f.t, conn.SetDeadline(time.Now().Add(testenv.Timeout)))
	words := strings.Fields(command)
	request := fmt.Sprintf("*%d\r\n", len(words))
	for _, word := range words {
		request += fmt.Sprintf("$%d\r\n%s\r\n", len(word), word)
	}
	_, err = io.WriteString(conn, request)
	must(f.t, err)
	lines := bufio.NewScanner(conn)
	if !lines.Scan() {
		f.t.Fatalf("the Redis command %s got no response (error: %v)", command, lines.Err())
	}
	if strings.HasPrefix(lines.Text(), "-") || lines.Text() == "$-1" {
		f.t.Fatalf("the Redis command %s returned %q, want neither an error nor nil", command, lines.Text())
	}
	if first := lines.Text(); first[0] != '$' {
		return first[1:]
	}
	lines.Scan()
	return lines.Text()
}

// dialZooKeeper connects a client, which the caller must close.
func (f *frontends) dialZooKeeper() *zk.Conn {
	f.t.Helper()
	conn, _, err := zk.Connect([]string{f.node.Endpoint}, time.Minute, zk.WithLogger(log.New(io.Discard, "", 0)))
	must(f.t, err)
	return conn
}

func etcdPut(key, value, lease string) string {
	return fmt.Sprintf(`{"key": %q, "value": %q, "lease": %s}`, base64Of(key), base64Of(value), lease)
}

func base64Of(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
