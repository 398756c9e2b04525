package e2e

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// maxAddedDelay is how much a noisy tenant may increase the median latency of other tenants.
const maxAddedDelay = 50 * time.Millisecond

// maxSlowdown is the largest factor by which a busy machine may stretch that delay.
const maxSlowdown = 10

// minSamples is the minimum number of requests behind a median. The minimum keeps a short stall of the machine from
// deciding the median.
const minSamples = 100

// noisyWorkloads are ways to use up a node's resources. Several clients of one tenant repeat each workload.
var noisyWorkloads = []struct {
	name    string
	clients int
	ask     func(c *noisyTenant, ctx context.Context, i int) error
}{
	{"SDK: a long range", 64, func(c *noisyTenant, ctx context.Context, i int) error {
		_, err := c.dialed[i%len(c.dialed)].Range(ctx, sdk.Prefix("team-a/"))
		return err
	}},
	{"SDK: a sorted range", 64, func(c *noisyTenant, ctx context.Context, i int) error {
		_, err := c.dialed[i%len(c.dialed)].Range(ctx, sdk.Prefix("team-a/small/"), sdk.SortBy(sdk.ByValue, true))
		return err
	}},
	{"SDK: a watch from an old revision", 64, func(c *noisyTenant, ctx context.Context, i int) error {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		for _, err := range c.dialed[i%len(c.dialed)].Watch(ctx, sdk.Prefix("team-a/"), sdk.FromRevision(c.first)) {
			if err != nil {
				return err
			}
		}
		return nil
	}},
	{"SDK: a transaction of sorted ranges", 8, func(c *noisyTenant, ctx context.Context, i int) error {
		var ops []sdk.Op
		for n := range 100 {
			ops = append(ops, sdk.RangeOp(sdk.Prefix(fmt.Sprintf("team-a/small/000%03d", n)), sdk.SortBy(sdk.ByValue, true), sdk.Limit(10)))
		}
		_, err := c.dialed[i%len(c.dialed)].Txn(ctx, sdk.Txn{Then: ops})
		return err
	}},
	{"SDK: a transaction that reads much and writes", 8, func(c *noisyTenant, ctx context.Context, i int) error {
		var ops []sdk.Op
		for range 10 {
			ops = append(ops, sdk.RangeOp(sdk.Prefix("team-a/small/"), sdk.SortBy(sdk.ByValue, true), sdk.Limit(10)))
		}
		ops = append(ops, sdk.PutOp(fmt.Sprint("team-a/own/", i), []byte("value")))
		_, err := c.dialed[i%len(c.dialed)].Txn(ctx, sdk.Txn{Then: ops})
		return err
	}},
	{"SDK: thousands of writes", 4000, func(c *noisyTenant, ctx context.Context, i int) error {
		_, err := c.dialed[i%len(c.dialed)].Put(ctx, fmt.Sprint("team-a/own/", i), []byte("value"))
		return err
	}},
	{"SDK: a deletion of 60,000 keys", 1, func(c *noisyTenant, ctx context.Context, i int) error {
		if err := c.putSmallKeys(ctx, "team-a/more/"); err != nil {
			return err
		}
		_, err := c.dialed[0].Delete(ctx, sdk.Prefix("team-a/more/"))
		return err
	}},
	{"JSON: a long range", 30, func(c *noisyTenant, ctx context.Context, _ int) error {
		return c.httpPost(ctx, "/conch.v1.Conch/Range", `{"key":"`+encodeBase64("team-a/")+`","rangeEnd":"`+encodeBase64("team-a0")+`"}`)
	}},
	{"JSON: a long range as text", 30, func(c *noisyTenant, ctx context.Context, _ int) error {
		return c.httpPost(ctx, "/text/conch.v1.Conch/Range", `{"key":"team-a/","rangeEnd":"team-a0"}`)
	}},
	{"HTTP: a list of keys", 30, func(c *noisyTenant, ctx context.Context, _ int) error {
		return c.httpGet(ctx, "/keys?prefix=team-a/")
	}},
	{"HTTP: a large value", 30, func(c *noisyTenant, ctx context.Context, i int) error {
		return c.httpGet(ctx, fmt.Sprintf("/keys/team-a%%2Flarge%%2F%d", i%largeKeys))
	}},
	{"HTTP: hundreds of waiting claims", 500, func(c *noisyTenant, ctx context.Context, i int) error {
		return c.httpPost(ctx, "/locks/team-a%2Fheld", "")
	}},
	{"etcd: a whole prefix", 12, func(c *noisyTenant, ctx context.Context, _ int) error {
		_, err := c.etcd.Range(ctx, &pb.RangeRequest{Key: []byte("team-a/"), RangeEnd: []byte("team-a0")})
		return err
	}},
	{"etcd: a whole prefix, sorted", 12, func(c *noisyTenant, ctx context.Context, _ int) error {
		_, err := c.etcd.Range(ctx, &pb.RangeRequest{
			Key: []byte("team-a/"), RangeEnd: []byte("team-a0"), SortOrder: pb.RangeRequest_DESCEND, SortTarget: pb.RangeRequest_VALUE,
		})
		return err
	}},
	{"etcd's gateway: a whole prefix", 30, func(c *noisyTenant, ctx context.Context, _ int) error {
		return c.httpPost(ctx, "/v3/kv/range", `{"key":"`+encodeBase64("team-a/")+`","range_end":"`+encodeBase64("team-a0")+`"}`)
	}},
	{"web UI: many tabs", 90, func(c *noisyTenant, ctx context.Context, i int) error {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		return c.httpPost(ctx, "/page/stream", fmt.Sprintf(`{"view":"locks","search":"%d","rows":200}`, i))
	}},
}

// The numbers of keys of the noisy tenant.
const (
	smallKeys = 60_000
	largeKeys = 30
)

func encodeBase64(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

// TestNoisyTenantCausesNoErrorsAndLittleDelayForOtherTenant checks that a tenant cannot harm another tenant, however it tries to use up
// resources. The other tenant must keep its sessions, have no request rejected, and wait only slightly longer than before.
func TestNoisyTenantCausesNoErrorsAndLittleDelayForOtherTenant(t *testing.T) {
	tier.Require(t, tier.Cells, "saturates the CPU for over a minute")
	testenv.RequireIdle(t, "measures the delay of requests")
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: t.TempDir(), Nodes: 1, Args: []string{"--quota=128MiB"}})
	must(t, err)
	closeAtCleanup(t, c)
	node := c.Nodes()[0]
	node.Env = []string{"GOMEMLIMIT=520MiB"} // 90 % of what the guide advises
	startAll(t, c)
	dir := t.TempDir()
	token := func(name string, roles ...string) string {
		run := func(args ...string) {
			t.Helper()
			o := runConch(timeoutContext(t, 30*time.Second), dir, nil,
				append([]string{endpointsFlag(c), "--credential-file", filepath.Join(dir, "admin")}, args...)...)
			if o.code != 0 {
				t.Fatalf("conch %q exited with code %d, want 0: %s", args, o.code, o.errors)
			}
		}
		path := filepath.Join(dir, name)
		run("auth", "credential", "create", name+"/job", "--out", path)
		run("auth", "grant", "add", "client", name+"/job", "--under", name)
		for _, role := range roles {
			run("auth", "grant", "add", role, name+"/job")
		}
		return path
	}
	must(t, runConch(timeoutContext(t, 30*time.Second), dir, nil, endpointsFlag(c), "auth", "enable", "--now", "--out", "admin").err())
	as := func(path string) *sdk.Client {
		client, err := sdk.Dial(timeoutContext(t, 10*time.Second), sdk.Config{Endpoints: c.Endpoints(), Name: "e2e", CredentialFile: path})
		must(t, err)
		t.Cleanup(func() { client.Close() })
		return client
	}
	bad := newNoisyTenant(t, node.Endpoint, token("team-a", "reader"), as)
	good := newQuietTenant(t, as(token("team-b")))
	good.node = node.Pid()
	t.Run("complete etcd ranges", bad.checkFullRange)
	for _, way := range noisyWorkloads {
		t.Run(way.name, func(t *testing.T) {
			before := good.measureLatency(t, time.Second, minSamples)
			stop := bad.startLoad(t, way.clients, way.ask)
			during := good.measureLatency(t, 3*time.Second, minSamples)
			asked := stop()
			t.Logf("%v; before: %v; the noisy tenant sent requests %s", during, before, asked)
			allowed := time.Duration(min(during.slowdown, maxSlowdown) * float64(maxAddedDelay))
			if delay := during.median - before.median; delay > allowed {
				t.Errorf("the median latency of the other tenant rose by %v, want at most %v", delay, allowed)
			}
		})
	}
}

// noisyTenant is a group of clients of one identity.
type noisyTenant struct {
	endpoint, token string
	dialed          []*sdk.Client
	etcd            pb.KVClient
	http            http.Client
	first           uint64 // the revision before the tenant's keys were written
}

func newNoisyTenant(t *testing.T, endpoint, path string, as func(string) *sdk.Client) *noisyTenant {
	secret, err := os.ReadFile(path)
	must(t, err)
	c := &noisyTenant{endpoint: endpoint, token: strings.TrimSpace(string(secret))}
	c.http.Transport = &http.Transport{MaxIdleConnsPerHost: 100}
	t.Cleanup(c.http.CloseIdleConnections)
	for range 4 {
		c.dialed = append(c.dialed, as(path))
	}
	conn, err := grpc.NewClient(endpoint, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30)))
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	c.etcd = pb.NewKVClient(conn)
	for i := range largeKeys {
		_, err := c.dialed[0].Put(timeoutContext(t, 30*time.Second), fmt.Sprint("team-a/large/", i), incompressibleBytes(t, 1<<20))
		must(t, err)
	}
	first, err := c.dialed[0].Put(timeoutContext(t, 30*time.Second), "team-a/first", nil)
	must(t, err)
	c.first = first.Revision
	must(t, c.putSmallKeys(timeoutContext(t, time.Minute), "team-a/small/"))
	return c
}

// checkFullRange checks that an etcd client gets all keys in one response, in every sort order.
func (c *noisyTenant) checkFullRange(t *testing.T) {
	ctx := metadata.AppendToOutgoingContext(timeoutContext(t, 2*time.Minute), "token", c.token)
	for _, target := range []pb.RangeRequest_SortTarget{pb.RangeRequest_KEY, pb.RangeRequest_MOD} {
		r, err := c.etcd.Range(ctx, &pb.RangeRequest{
			Key:        []byte("team-a/"),
			RangeEnd:   []byte("team-a0"),
			SortOrder:  pb.RangeRequest_ASCEND,
			SortTarget: target,
		})
		must(t, err)
		want := smallKeys + largeKeys + 1
		if len(r.Kvs) != want || r.Count != int64(want) {
			t.Errorf("the range sorted by %v has %d keys and the count %d, want %d for both", target, len(r.Kvs), r.Count, want)
		}
		if r.More {
			t.Errorf("the range sorted by %v has More set, want a complete response", target)
		}
		if r.Header.GetRevision() == 0 {
			t.Errorf("the range sorted by %v has revision 0 in its header, want a nonzero revision", target)
		}
		if !slices.IsSortedFunc(r.Kvs, func(a, b *mvccpb.KeyValue) int {
			if target == pb.RangeRequest_MOD {
				return cmp.Compare(a.ModRevision, b.ModRevision)
			}
			return bytes.Compare(a.Key, b.Key)
		}) {
			t.Errorf("the keys of the range are not in ascending order of %v", target)
		}
	}
}

// putSmallKeys puts smallKeys keys, many at a time.
func (c *noisyTenant) putSmallKeys(ctx context.Context, prefix string) error {
	for i := 0; i < smallKeys; i += 500 {
		var ops []sdk.Op
		for n := range 500 {
			ops = append(ops, sdk.PutOp(fmt.Sprintf("%s%08d", prefix, i+n), []byte(fmt.Sprint(i*7919+n))))
		}
		if _, err := c.dialed[0].Txn(ctx, sdk.Txn{Then: ops}); err != nil {
			return err
		}
	}
	return nil
}

func (c *noisyTenant) httpGet(ctx context.Context, path string) error {
	return c.httpRequest(ctx, http.MethodGet, path, "")
}

func (c *noisyTenant) httpPost(ctx context.Context, path, body string) error {
	return c.httpRequest(ctx, http.MethodPost, path, body)
}

func (c *noisyTenant) httpRequest(ctx context.Context, method, path, body string) error {
	q, err := http.NewRequestWithContext(ctx, method, "http://"+c.endpoint+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	q.Header.Set("Authorization", "Bearer "+c.token)
	if strings.HasPrefix(path, "/v3/") {
		q.Header.Set("Authorization", c.token)
	}
	r, err := c.http.Do(q)
	if err != nil {
		return err
	}
	defer r.Body.Close()
	if _, err := io.Copy(io.Discard, r.Body); err != nil {
		return err
	}
	if r.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", path, r.Status)
	}
	return nil
}

// startLoad starts clients that repeat a request immediately after each response, even after a rejection. stop ends the
// load, and reports the number of requests.
func (c *noisyTenant) startLoad(
	t *testing.T, clients int, ask func(c *noisyTenant, ctx context.Context, i int) error,
) (stop func() string) {
	ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(t.Context(), "token", c.token))
	var all sync.WaitGroup
	var mu sync.Mutex
	answers, refusals := 0, map[string]int{}
	for i := range clients {
		all.Go(func() {
			for ctx.Err() == nil {
				err := ask(c, ctx, i)
				mu.Lock()
				if err == nil {
					answers++
				} else if ctx.Err() == nil {
					refusals[fmt.Sprintf("%.120v", err)]++
				}
				mu.Unlock()
			}
		})
	}
	return func() string {
		cancel()
		all.Wait()
		return fmt.Sprintf("%d times with success, and %v", answers, refusals)
	}
}

// quietTenant acquires and releases locks, and reads and writes a key.
type quietTenant struct {
	client   *sdk.Client
	sessions []*sdk.Session
	node     int // the PID of the node that the tenant uses
}

func newQuietTenant(t *testing.T, client *sdk.Client) *quietTenant {
	g := &quietTenant{client: client}
	for range 4 {
		s, err := client.NewSession(timeoutContext(t, 10*time.Second), sdk.WithTTL(30*time.Second))
		must(t, err)
		g.sessions = append(g.sessions, s)
	}
	return g
}

// latencyStats summarizes the latencies of requests.
type latencyStats struct {
	median, longest time.Duration
	// slowdown is how much slower the node ran than on an idle machine. The value is 2 if the node's threads waited for a
	// CPU half of the time.
	slowdown float64
}

func (w latencyStats) String() string {
	return fmt.Sprintf("median %v, at most %v, slowed %.1f times", w.median, w.longest, w.slowdown)
}

// measureLatency sends requests for the duration long, and sends at least least requests.
func (g *quietTenant) measureLatency(t *testing.T, long time.Duration, least int) (w latencyStats) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	var took []time.Duration
	ran, waited := cpuTimes(g.node)
	end := time.Now().Add(long)
	for i := 0; time.Now().Before(end) || len(took) < least; i++ {
		var lock *sdk.Lock
		for _, step := range []func() error{
			func() (err error) {
				lock, err = g.sessions[i%len(g.sessions)].Lock(ctx, fmt.Sprint("team-b/", i%len(g.sessions)))
				return err
			},
			func() error { return lock.Unlock(ctx) },
			func() error {
				_, err := g.client.Put(ctx, "team-b/x", []byte("value"))
				return err
			},
			func() error {
				_, err := g.client.Get(ctx, "team-b/x")
				return err
			},
		} {
			began := time.Now()
			must(t, step())
			took = append(took, time.Since(began))
		}
	}
	for _, s := range g.sessions {
		must(t, s.Err())
	}
	slices.Sort(took)
	w.median, w.longest = took[len(took)/2], took[len(took)-1]
	w.slowdown = 1
	if a, b := cpuTimes(g.node); a > ran {
		w.slowdown = 1 + float64(b-waited)/float64(a-ran)
	}
	return w
}

// cpuTimes returns how long the threads of a process ran, and how long the threads waited for a CPU. Both are 0 if the
// system does not report the times.
func cpuTimes(pid int) (ran, waited int) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	for _, path := range threads {
		text, _ := os.ReadFile(path) // A thread may have exited.
		var on, off int
		if _, err := fmt.Sscan(string(text), &on, &off); err == nil {
			ran, waited = ran+on, waited+off
		}
	}
	return ran, waited
}
