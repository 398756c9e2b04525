//go:build linux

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

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// frontendCell serves ZooKeeper, Redis and Terraform in TestCurrentBinaryServesFrontendDataWrittenByRelease. The cell default serves
// etcd and Consul.
const frontendCell = "frontends"

var allFrontendFlags = []string{"--consul-cell", "default", "--zookeeper-cell", frontendCell, "--redis-cell", frontendCell}

// storedFrontendData is what a release has returned through its frontends.
type storedFrontendData struct {
	ConsulSession   string
	Durable, Leased []frontendRead
}

// recordFrontendData writes data through every frontend into two cells. It stores a backup of each cell, and two data directories: log
// has the data in its logs, and n1 has it in snapshots.
func recordFrontendData(r *recording) any {
	t, c := r.t, r.newCluster(1, allFrontendFlags...)
	n, _ := startSingleNode(t, c)
	cells := []string{"default", frontendCell}
	mustRun(t, r.program, n, "cells create "+frontendCell)
	awaitCellLevel(t, n, frontendCell, r.release.Level, "")
	f := &frontends{t: t, node: n}
	f.writeData()
	expected := storedFrontendData{f.consulSession, f.readDurable(), f.readLeased()}
	for _, cell := range cells {
		mustRun(t, r.program, n, "--cell "+cell+" snapshot save", r.path(cell+".backup"))
	}
	must(t, n.Kill())
	must(t, copySparse(r.path("log"), os.DirFS(n.Data)))

	startAll(t, c)
	for _, cell := range cells {
		forceSnapshot(t, c, cell)
	}
	must(t, n.Kill())
	return expected
}

// TestCurrentBinaryServesFrontendDataWrittenByRelease checks that today's binary returns the data of each release through the same
// frontends, whether it starts from the log, from snapshots or from backups.
func TestCurrentBinaryServesFrontendDataWrittenByRelease(t *testing.T) {
	tier.Require(t, tier.CI, "starts and restores a node on the data of each release")
	t.Parallel()
	forEachStoredRelease(t, "frontends", func(s *storedData, want storedFrontendData) {
		c := s.newCluster(1, allFrontendFlags...)
		n := c.Nodes()[0]
		open := func(t *testing.T, data string) *frontends {
			n.Binary, n.Data = binary, s.path(data)
			t.Cleanup(func() { must(t, n.Kill()) })
			startAll(t, c)
			return &frontends{t: t, node: n, consulSession: want.ConsulSession}
		}
		for source, data := range map[string]string{"snapshot": "n1", "log": "log"} {
			s.t.Run(source, func(t *testing.T) {
				f := open(t, data)
				awaitNewestLevel(t, c, frontendCell)
				f.compareReads(want.Durable, f.readDurable())
				f.compareReads(want.Leased, f.readLeased())
				f.continueWork()
				f.checkAddressNote(s.release.Level < 5)
			})
		}

		s.restore(n, "default.backup")
		s.t.Run("backup", func(t *testing.T) {
			if s.isNewest() { // The restored directory must open in that release, so that a rollback remains possible.
				n.Binary = s.release.NeedProgram(t)
				startAll(t, c)
				must(t, n.Kill())
			}
			f := open(t, "restored")
			createCellFromBackup(t, n, frontendCell, s.path(frontendCell+".backup"))
			awaitNewestLevel(t, c, frontendCell)
			f.compareReads(want.Durable, f.readDurable())
		})
	})
}

// checkAddressNote checks the note of conch status about a cell from before level 5, which lists client addresses until an operator turns
// that off. The note does not fail the check.
func (f *frontends) checkAddressNote(wantNote bool) {
	t, n := f.t, f.node
	// The node serves the cell shortly before the status stops listing the node as starting.
	var status commandResult
	readStatus := func() error {
		status = runConch(timeoutContext(t, time.Minute), "", nil, "status", "--check", "--cell", frontendCell, "--endpoints", n.Endpoint)
		return status.err()
	}
	const note = "--zookeeper-addresses off"
	waitForSuccess(t, "conch status --check", readStatus)
	if got := strings.Contains(status.out, note); got != wantNote {
		t.Errorf("conch status --check has %s about --zookeeper-addresses, want %s",
			choose(got, "a note", "no note"), choose(wantNote, "a note", "no note"))
	}
	mustRun(t, binary, n, "--cell "+frontendCell+" settings "+note)
	waitForSuccess(t, "conch status --check", readStatus)
	if strings.Contains(status.out, note) {
		t.Error("conch status --check still suggests --zookeeper-addresses off after that was set, want no such note")
	}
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
	Request  string
	Response any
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
		if !containsJSON(got[i].Response, w.Response) {
			f.t.Errorf("%s: the response is %s, want all values of the release's response %s",
				w.Request, toJSON(got[i].Response), toJSON(w.Response))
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
	request, err := http.NewRequestWithContext(timeoutContext(f.t, testenv.Timeout), method,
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
	waitForSuccess(f.t, "a ZooKeeper session", func() error { // The client fails its requests after each failed attempt to connect.
		_, _, err := conn.Exists("/")
		return err
	})
	return conn
}

func etcdPut(key, value, lease string) string {
	return fmt.Sprintf(`{"key": %q, "value": %q, "lease": %s}`, base64Of(key), base64Of(value), lease)
}

func base64Of(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
