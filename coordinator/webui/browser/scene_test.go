package browser

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/jobindex"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/webui"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// This file simulates a cluster that has run for a day, for the screenshots. The web UI and the state machine are real,
// and the log entries carry invented times.

// lockScenario describes the history of one lock: the holder, the waiters, the current hold time and the usual hold time.
type lockScenario struct {
	name, cmd, team string
	usual, held     time.Duration
	hosts           []string      // the first host holds the lock, and the other hosts wait
	capacity        uint32        // the permits of a semaphore; every host holds one permit
	ttl             time.Duration // the TTL of the holder's session; 0 means a long TTL
}

var lockScenarios = []lockScenario{
	{"deploy", "make release", "platform", 6 * time.Minute, 14*time.Hour + 22*time.Minute,
		[]string{"ci-runner-07", "ci-runner-03", "ci-runner-05", "ci-runner-04", "ci-runner-09", "ci-runner-11", "ci-runner-02"}, 0, 0},
	{"catalogue/import", "import-catalogue", "shop", 9 * time.Minute, 8 * time.Minute,
		[]string{"batch-03", "batch-04", "batch-06", "batch-07"}, 0, 0},
	{"terraform/network", "terraform apply", "network", 4 * time.Minute, 25 * time.Minute,
		[]string{"ci-runner-12", "ci-runner-10", "ci-runner-08"}, 0, 0},
	{"etl/clickstream", "load-clicks", "data", 15 * time.Minute, 12 * time.Minute, []string{"etl-04", "etl-05", "etl-06"},
		0, 2 * time.Minute},
	{"etl/warehouse-merge", "merge-warehouse", "data", 50 * time.Minute, 45 * time.Minute, []string{"etl-01", "etl-03"}, 0, 0},
	{"backup/main-db", "pg-backup", "storage", 90 * time.Minute, 84 * time.Minute, []string{"db-main-2", "db-main-3"}, 0, 0},
	{"payments/settlement", "settle", "finance", 20 * time.Minute, 17 * time.Minute, []string{"pay-02", "pay-01"}, 0, 0},
	{"render/frames", "render", "media", 9 * time.Minute, 7 * time.Minute,
		[]string{"render-01", "render-02", "render-03", "render-04"}, 8, 0},
	{"cron/invoices", "invoice-run", "billing", time.Hour, 64 * time.Minute, []string{"batch-01"}, 0, 0},
	{"fraud/train-model", "train", "risk", 4 * time.Hour, 232 * time.Minute, []string{"gpu-02"}, 0, 0},
	{"dns/zone-push", "push-zones", "network", 8 * time.Second, 6 * time.Second, []string{"edge-1"}, 0, 0},
}

// demoCluster holds the state machine to which the scenarios are applied.
type demoCluster struct {
	t       *testing.T
	m       *machine.Machine
	begin   time.Time
	hosts   map[string]sessions.ID
	seq     map[sessions.ID]sessions.Sequence
	steps   []scheduledStep
	tenures map[string][]*api.LockTenure
	mu      sync.Mutex
}

type scheduledStep struct {
	at time.Time
	do func()
}

func (s *demoCluster) applyEntry(at time.Time, elapsed sessions.Duration, ops ...machine.Op) []machine.Reply {
	s.t.Helper()
	b := (&machine.Header{Elapsed: elapsed, Millis: at.UnixMilli(), Level: machine.Newest, StartsCounters: len(s.hosts) == 0}).Append(nil)
	for i, op := range ops {
		b = machine.Command{Origin: 1, Request: uint64(i + 1), Op: op}.Append(b)
	}
	index, term := s.m.Applied()
	s.m.Begin()
	if err := s.m.Apply(index+1, term, b); err != nil {
		s.t.Fatal(err)
	}
	var replies []machine.Reply
	for _, r := range s.m.Commit().Results {
		if r.Reply.Code != machine.OK {
			s.t.Fatalf("a command was rejected with code %v (%s), want OK", r.Reply.Code, r.Reply.Message)
		}
		replies = append(replies, r.Reply)
	}
	return replies
}

// hostSession returns the session of a host.
func (s *demoCluster) hostSession(at time.Time, name string, ttl time.Duration) sessions.ID {
	if s.hosts[name] == 0 {
		if ttl == 0 {
			ttl = 24 * time.Hour
		}
		o := &machine.OpenSession{TTL: uint64(ttl.Milliseconds()), Labels: sessions.LabelsOf(map[string]string{"host": name})}
		copy(o.Nonce[:], name)
		s.hosts[name] = s.applyEntry(at, 0, o)[0].Session
	}
	return s.hosts[name]
}

func (s *demoCluster) nextRequest(id sessions.ID) machine.Request {
	s.seq[id]++
	return machine.Request{Session: id, Sequence: s.seq[id], Acked: s.seq[id] - 1}
}

func (s *demoCluster) acquire(at time.Time, x lockScenario, host string) locks.Token {
	ttl := x.ttl
	if host != x.hosts[0] {
		ttl = 0
	}
	id := s.hostSession(at, host, ttl)
	a := &machine.Acquire{Request: s.nextRequest(id), Items: []locks.Item{{Name: locks.Name(x.name)}}}
	if x.capacity > 0 {
		a.Items[0].Mode, a.Items[0].Permits, a.Items[0].Capacity = locks.Permits, 1, x.capacity
	}
	a.Labels = sessions.LabelsOf(map[string]string{"host": host, "cmd": x.cmd, "team": x.team, "pid": fmt.Sprint(2000 + 37*(id%100))})
	return s.applyEntry(at, 0, a)[0].Claim.Token
}

// scheduleScenario schedules the steps of a scenario: nineteen past tenures, the current tenure and the waiters.
func (s *demoCluster) scheduleScenario(now time.Time, x lockScenario, chance *rand.Rand) {
	vary := func(d time.Duration) time.Duration { return d * time.Duration(80+chance.IntN(40)) / 100 }
	since := now.Add(-x.held)
	at := since
	for i := range 19 {
		host := x.hosts[chance.IntN(len(x.hosts))]
		end := at.Add(-vary(x.usual) / time.Duration(1+9*(i%3)))
		from := end.Add(-vary(x.usual))
		at = from
		if from.Before(s.begin) || x.capacity > 0 {
			break
		}
		s.steps = append(s.steps, scheduledStep{from, func() {
			token := s.acquire(from, x, host)
			t := &api.LockTenure{
				Name: x.name, Token: uint64(token), Session: uint64(s.hosts[host]), Labels: map[string]string{"host": host, "cmd": x.cmd},
				FromUnixMs: from.UnixMilli(), ToUnixMs: end.UnixMilli(), Ended: api.EndReason_END_RELEASED,
			}
			s.tenures[x.name] = append(s.tenures[x.name], t)
			s.steps = append(s.steps, scheduledStep{end, func() {
				if x.name == "deploy" && i == 4 {
					t.Ended, t.Reason, t.By = api.EndReason_END_BROKEN, "runner was rebooted, job gone", "oncall@desk-4"
					s.applyEntry(end, 0, &machine.Break{Name: locks.Name(x.name), Token: token, Reason: t.Reason, By: t.By, Force: true})
					return
				}
				id := s.hosts[host]
				s.applyEntry(end, 0, &machine.Release{Request: s.nextRequest(id), Name: locks.Name(x.name), Token: token})
			}})
		}})
	}
	for i, host := range x.hosts {
		from := since.Add(time.Duration(i) * x.held / time.Duration(len(x.hosts)+1))
		s.steps = append(s.steps, scheduledStep{from, func() {
			if token := s.acquire(from, x, host); token != 0 {
				s.tenures[x.name] = append(s.tenures[x.name], &api.LockTenure{
					Name:       x.name,
					Token:      uint64(token),
					Session:    uint64(s.hosts[host]),
					Labels:     map[string]string{"host": host, "cmd": x.cmd},
					FromUnixMs: from.UnixMilli(),
				})
			}
		}})
	}
}

// serveDemoCluster applies the standard scenarios and the additional scenarios, serves the web UI of the resulting
// cluster, and returns the address.
func serveDemoCluster(t *testing.T, more ...lockScenario) string {
	now := time.Now()
	s := &demoCluster{
		t: t, m: machine.New(machine.Limits{}), begin: now.Add(-40 * time.Hour), hosts: map[string]sessions.ID{},
		seq: map[sessions.ID]sessions.Sequence{}, tenures: map[string][]*api.LockTenure{},
	}
	t.Cleanup(s.m.Close)
	chance := rand.New(rand.NewPCG(1, 2))
	for _, x := range slices.Concat(lockScenarios, more) {
		s.scheduleScenario(now, x, chance)
	}
	for i, x := range []struct {
		name  string
		hosts []string
		value string
	}{
		{"ledger/writer", []string{"ledger-1", "ledger-2"}, "10.20.8.11:7001"},
		{"primary/main-db", []string{"db-main-1", "db-main-2", "db-main-3"}, "10.20.4.11:5432"},
		{"scheduler", []string{"batch-01", "batch-02"}, "ready, 212 jobs"},
	} {
		at := now.Add(-time.Duration(26-5*i) * time.Hour)
		s.steps = append(s.steps, scheduledStep{at, func() {
			for _, host := range x.hosts {
				s.applyEntry(at, 0, &machine.Campaign{
					Request: s.nextRequest(s.hostSession(at, host, 0)),
					Name:    locks.Name(x.name),
					Value:   []byte(x.value),
					Labels:  sessions.LabelsOf(map[string]string{"host": host}),
				})
			}
		}})
	}
	for len(s.steps) > 0 { // a step may schedule further steps
		next := slices.MinFunc(s.steps, func(a, b scheduledStep) int { return a.at.Compare(b.at) })
		s.steps = slices.DeleteFunc(s.steps, func(x scheduledStep) bool { return x.at.Equal(next.at) })
		next.do()
	}
	s.applyEntry(now, 75*sessions.Second) // the holder with the short TTL sent no keep-alive in this time
	s.storeJobs(now)
	s.storeJobScenarios(now)
	s.startShardWorkers(now)
	return s.serveUI()
}

// startShardWorkers spreads the 16 shards of the group ingest over three hosts.
func (s *demoCluster) startShardWorkers(now time.Time) {
	for shard := range 16 {
		host := fmt.Sprint("ingest-0", shard%3+1)
		id, labels := s.hostSession(now, host, 0), sessions.LabelsOf(map[string]string{"host": host, "shards": "16"})
		if shard < 3 {
			permit := locks.Item{Name: "ingest/workers", Mode: locks.Permits, Permits: 1, Capacity: 16}
			op := &machine.Acquire{Request: s.nextRequest(id), Items: []locks.Item{permit}}
			op.Labels = labels
			s.applyEntry(now, 0, op)
		}
		s.applyEntry(now, 0, &machine.Campaign{Request: s.nextRequest(id), Name: locks.Name(fmt.Sprint("ingest/", shard)), Labels: labels})
	}
}

func (s *demoCluster) serveUI() string {
	mux := http.NewServeMux()
	server := httptest.NewServer(mux)
	s.t.Cleanup(server.Close)
	endpoint := strings.TrimPrefix(server.URL, "http://")
	history := func(q *api.LockHistoryRequest) *api.LockHistoryResponse {
		return &api.LockHistoryResponse{Tenures: s.tenures[q.GetName()]}
	}
	do := func(_ context.Context, f func()) bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		f()
		return true
	}
	jobs := jobindex.New(jobindex.Config{
		Do:      do,
		Machine: func() *machine.Machine { return s.m },
		Clock:   func() (int64, int64) { return time.Now().UnixMilli(), 0 },
	})
	webui.New(webui.Config{
		Cluster: "production", Do: do, Jobs: jobs,
		Machine:  func() *machine.Machine { return s.m },
		Status:   func(bool) *api.StatusResponse { return sampleStatus(s.m, endpoint) },
		Part:     func(*http.Request) *webui.Part { return nil },
		See:      func(*http.Request, string) *api.Error { return nil },
		MayView:  func(*http.Request, string) bool { return true },
		Offers:   func(*http.Request, string) bool { return true },
		May:      func(*http.Request, webui.Action, string) bool { return true },
		Identity: func(*http.Request) string { return "ann" }, Context: s.t.Context(),
	}).Register(mux)
	mux.HandleFunc("POST /conch.v1.Conch/LockHistory", func(w http.ResponseWriter, r *http.Request) {
		var q struct{ Name string }
		if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		list := []map[string]any{}
		for _, t := range history(&api.LockHistoryRequest{Name: q.Name}).GetTenures() {
			one := map[string]any{
				"token":      fmt.Sprint(t.GetToken()),
				"session":    fmt.Sprint(t.GetSession()),
				"labels":     t.GetLabels(),
				"fromUnixMs": fmt.Sprint(t.GetFromUnixMs()),
				"reason":     t.GetReason(),
				"by":         t.GetBy(),
			}
			if t.GetToUnixMs() != 0 {
				one["toUnixMs"], one["ended"] = fmt.Sprint(t.GetToUnixMs()), t.GetEnded().String()
			}
			list = append(list, one)
		}
		_ = json.NewEncoder(w).Encode(map[string]any{"tenures": list}) // fails only if the browser has left
	})
	mux.HandleFunc("POST /conch.v1.Conch/ElectionHistory", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") })
	return server.URL
}

// sampleStatus returns the status of five nodes. One node is down, and another node has a certificate that expires soon.
func sampleStatus(m *machine.Machine, endpoint string) *api.StatusResponse {
	now := time.Now()
	r := &api.StatusResponse{
		Rights:            api.RightsMode_RIGHTS_ON,
		Cell:              "default",
		Node:              "n1",
		Leader:            "n1",
		LeaderSinceUnixMs: now.Add(-11 * 24 * time.Hour).UnixMilli(),
		Revision:          m.Store().Revision(),
		StateBytes:        412 << 20,
		QuotaBytes:        2 << 30,
	}
	for i, free := range []uint64{61, 58, 60, 0, 47} {
		n := &api.NodeStatus{
			Name:                     fmt.Sprintf("n%d", i+1),
			Endpoint:                 fmt.Sprintf("10.20.%d.11:7654", i+1),
			Role:                     "follower",
			State:                    "serving",
			Healthy:                  true,
			Applied:                  8_821_490,
			Version:                  "1.1.0",
			DiskBytes:                80 << 30,
			DiskFreeBytes:            free << 30,
			CertificateExpiresUnixMs: uint64(now.Add(300 * 24 * time.Hour).UnixMilli()),
		}
		switch i {
		case 0:
			n.Role, n.Endpoint = "leader", endpoint
		case 1:
			n.CertificateExpiresUnixMs = uint64(now.Add(9*24*time.Hour + time.Hour).UnixMilli())
		case 3:
			n.Role, n.State, n.Healthy, n.DiskBytes, n.HeardMs = "unknown", "", false, 0, uint64((12 * time.Minute).Milliseconds())
		}
		r.Nodes = append(r.Nodes, n)
	}
	return r
}
