//go:build linux

package procs

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conch-lock/conch/chaos/check"
	"github.com/conch-lock/conch/chaos/recorder"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/wan"
)

// siteConfig holds the settings of a run with -sites. registerFlags describes the fields.
type siteConfig struct {
	enabled            bool
	steady             bool
	roundTrip          time.Duration
	megabits           float64
	lossPercent        float64
	congestionControl  string
	largeWriteInterval time.Duration
	ttl                time.Duration
}

// registerFlags defines the flags of a run with sites. The defaults are the worst links that Conch supports.
func (c *siteConfig) registerFlags(f *flag.FlagSet) {
	f.BoolVar(&c.enabled, "sites", false, "run the nodes and clients in three distant sites, and lose each site in turn; needs root")
	f.BoolVar(&c.steady, "steady", false, "with -sites: lose no site")
	f.DurationVar(&c.roundTrip, "rtt", 150*time.Millisecond, "with -sites: round-trip time between two sites")
	f.Float64Var(&c.megabits, "mbit", 10, "with -sites: bandwidth between two sites, in Mbit/s")
	f.Float64Var(&c.lossPercent, "loss", 0.1, "with -sites: packet loss between two sites, in percent")
	f.StringVar(&c.congestionControl, "congestion", "cubic", "with -sites: TCP congestion control, such as cubic or bbr")
	f.DurationVar(&c.ttl, "ttl", 10*time.Second, "with -sites: TTL of all sessions")
	f.DurationVar(&c.largeWriteInterval, "large-every", 30*time.Second, "with -sites: time between two writes of 1.4 MB")
}

// checkSiteFlags returns an error if the flags for sites are invalid, or conflict with other flags.
func (cfg config) checkSiteFlags() error {
	switch c := cfg.sites; {
	case !c.enabled && c.steady:
		return errors.New("-steady requires -sites")
	case !c.enabled:
		return nil
	case cfg.nodes != 3 || cfg.loopback || cfg.diskFaults || cfg.powerCuts > 0:
		return errors.New("-sites cannot be combined with -nodes 5, -loopback, -power or -cuts")
	case c.roundTrip < 0 || c.roundTrip > time.Second:
		return fmt.Errorf("-rtt must be between 0s and 1s, got %v", c.roundTrip)
	case !(c.megabits >= 0.1):
		return fmt.Errorf("-mbit must be at least 0.1, got %v", c.megabits)
	case !(c.lossPercent >= 0 && c.lossPercent < 100):
		return fmt.Errorf("-loss must be at least 0 and below 100, got %v", c.lossPercent)
	case c.ttl < sdk.MinTTL || c.ttl > time.Minute:
		return fmt.Errorf("-ttl must be between %v and 1m, got %v", sdk.MinTTL, c.ttl)
	case c.largeWriteInterval <= 0:
		return fmt.Errorf("-large-every must be positive, got %v", c.largeWriteInterval)
	}
	return nil
}

// link returns the link between two healthy sites.
func (c siteConfig) link() wan.Link {
	return wan.Link{Latency: c.roundTrip / 2, BitsPerSecond: c.megabits * 1e6, Loss: c.lossPercent / 100}
}

const (
	// sitePace is the usual upper limit of a client's holds and pauses.
	sitePace = 100 * time.Millisecond
	// siteCommandPause is the time between two commands. Starting a process costs more CPU than all other clients.
	siteCommandPause = 2 * time.Second
	// largeValueBytes is close to the size limit of a value.
	largeValueBytes = 1_400_000
	// largeWriteTimeout is how long a large write may take.
	largeWriteTimeout = 20 * time.Second
	// siteLossFault is the name of the only kind of fault in a run with sites.
	siteLossFault = "site lost"
)

// siteJobs are the workloads of each site. The other workloads need TTLs or timeouts that are too short for a distance.
var siteJobs = []recorder.Job{recorder.JobContend, recorder.JobShare, recorder.JobCampaign, recorder.JobKeys, recorder.JobCachedLocks}

// createSiteClients creates the clients of every site. Half of the Go clients are pinned to the node at their site, and the others
// follow the leader. The clients in other languages are spread over the sites.
func (r *runner) createSiteClients() error {
	for site := range r.cfg.nodes {
		for i, job := range siteJobs {
			r.workers = append(r.workers, r.newSiteClient(job, site, (site+i)%2 == 0))
		}
	}
	clients, root, err := r.installedForeignClients()
	for i, c := range clients {
		site := i % r.cfg.nodes
		c.program = slices.Concat(r.sites.Enter(site), c.program)
		r.addForeignProcess(c, r.newSiteClient(c.language, site, false), root)
	}
	return err
}

// newSiteClient returns a client that runs at a site, and lists that site's node first.
func (r *runner) newSiteClient(job recorder.Job, site int, pinned bool) *worker {
	w := r.newClient(job, r.cfg.sites.ttl, site)
	if !pinned {
		all := r.cluster.Endpoints()
		w.Endpoints, w.Pinned, w.recorder.Pinned = slices.Concat(all[site:], all[:site]), "", ""
	}
	w.site, w.recorder.Pace = site, sitePace
	w.gate.connect = func(ctx context.Context, endpoint string) (net.Conn, error) { return r.sites.Dial(ctx, site, endpoint) }
	return w
}

// exerciseSites runs the cluster without faults, and then loses each site in turn, unless the run is steady.
func (r *runner) exerciseSites(ctx context.Context, report *report) error {
	r.awaitProgress(ctx, report, now())
	if report.stuck {
		return nil
	}
	began, steadyTime := now(), r.cfg.length
	if !r.cfg.sites.steady {
		steadyTime /= 2
	}
	if err := r.runSteadily(ctx, report, steadyTime); err != nil || r.cfg.sites.steady {
		return err
	}
	faultsBegan := now()
	report.faults = map[string]int{siteLossFault: 0}
	for i := 0; (i < r.cfg.nodes || now()-began < r.cfg.length) && !report.stuck && ctx.Err() == nil; i++ {
		r.loseSite(ctx, report, (int(r.cfg.seed)+i)%r.cfg.nodes)
		report.faults[siteLossFault]++
		report.faultTime = now() - faultsBegan
	}
	return ctx.Err()
}

// runSteadily makes large writes from each site in turn. Any election, lost session or failed large write is a violation, even if
// the host has stalled.
func (r *runner) runSteadily(ctx context.Context, report *report, length time.Duration) error {
	began := now()
	var writes sync.WaitGroup
	writes.Go(func() { r.writeLargeValues(ctx, began+length) })
	recorder.Sleep(ctx, length)
	writes.Wait()
	r.awaitProgress(ctx, report, now()) // A client that has lost its session reports the loss before it is served again.
	for _, l := range r.history.Losses() {
		r.history.Violation("%s lost session %d and its locks after %v without a fault; the host stalled for %v of its TTL: %s", l.Client,
			l.Session, (l.At - r.began).Round(time.Millisecond), hostStallTime(r.outages.listOutages(), l.At-l.TTL, l.At), l.Reason)
	}
	for _, n := range r.cluster.Nodes() {
		log, err := os.ReadFile(n.LogFile)
		if err != nil {
			return err
		}
		for _, cell := range []string{defaultCell, commandCell} {
			if err := checkTermStays(parseLeaderViews(log, cell), began); err != nil {
				r.history.Violation("cell %s on node %s: %v: see %s", cell, n.Name, err, n.LogFile)
			}
		}
	}
	r.logf("ran for %v without faults", (now() - began).Round(time.Second))
	return ctx.Err()
}

// checkTermStays returns an error unless a node's views of one cell have the same term from a given instant on.
func checkTermStays(views []leaderView, since instant) error {
	i := slices.IndexFunc(views, func(v leaderView) bool { return v.from <= since && since < v.to })
	if i < 0 {
		return errors.New("the log names no leader before the load began")
	}
	for _, v := range views[i+1:] {
		if v.term != views[i].term {
			return fmt.Errorf("an election raised the term from %d to %d after %v without a fault",
				views[i].term, v.term, (v.from - since).Round(time.Millisecond))
		}
	}
	return nil
}

// writeLargeValues writes one large value at a time to the default cell, where the locks are, until the given instant.
func (r *runner) writeLargeValues(ctx context.Context, until instant) {
	for i := 0; now() < until && ctx.Err() == nil; i++ {
		site, began := i%r.cfg.nodes, now()
		err := r.writeLargeValue(ctx, site, i)
		write := fmt.Sprintf("a write of 1.4 MB through %s took %v (host stalls: %v)", r.node(site).Name,
			(now() - began).Round(time.Millisecond), hostStallTime(r.outages.listOutages(), began, now()).Round(time.Millisecond))
		if err == nil {
			r.history.Count(largeWrites)
			r.logf("%s; sessions lost so far: %d", write, len(r.history.Losses()))
		} else if ctx.Err() == nil {
			r.logf("%s, and failed: %v", write, err)
			r.history.Violation("%s, and failed without a fault: %v", write, err)
		}
		recorder.Sleep(ctx, min(began+r.cfg.sites.largeWriteInterval, until)-now())
	}
}

// largeWrites is the name under which the journal counts successful large writes.
const largeWrites = "writes of 1.4 MB"

// writeLargeValue writes through the node at a site. Through a follower, the value crosses two links in a row.
func (r *runner) writeLargeValue(ctx context.Context, site, number int) error {
	ctx, cancel := context.WithTimeout(ctx, largeWriteTimeout)
	defer cancel()
	name := fmt.Sprint("large-", number)
	client, err := sdk.Dial(ctx, sdk.Config{Endpoints: []string{r.node(site).Endpoint}, Name: name, IgnoreLeader: true})
	if err != nil {
		return err
	}
	defer client.Close()
	writer := recorder.Client{Name: name, Sink: r.history, Now: now}
	value := name + strings.Repeat(".", largeValueBytes-len(name))
	_, err = writer.Txn(ctx, client, check.Txn{Then: []check.KeyOp{{Action: check.Put, Key: "large", Value: value}}})
	return err
}

// loseSite cuts a site off with its clients. The clients of the other sites must keep their sessions, and be served while the site
// is away. After the site has returned, all clients must be served.
func (r *runner) loseSite(ctx context.Context, report *report, site int) {
	name := r.node(site).Name
	ends := []func(){r.outages.recordOutage(outage{nodes: []string{name}, from: now()})}
	var survivors []*worker
	for _, w := range r.allClients() {
		if w.site == site {
			ends = append(ends, r.outages.recordOutage(outage{client: w.Name, from: now()}))
		} else {
			survivors = append(survivors, w)
		}
	}
	r.logf("the site of %s is lost", name)
	r.setSiteLinks(site, wan.Link{Loss: 1})
	recorder.Sleep(ctx, r.cfg.sites.ttl+failoverTime+recoveryTime) // The sessions of the site expire, and their locks become free.
	r.awaitProgressOf(ctx, report, now(), survivors)
	r.setSiteLinks(site, r.cfg.sites.link())
	r.logf("the site of %s is back", name)
	if !report.stuck {
		r.awaitProgress(ctx, report, now())
	}
	for _, end := range ends { // TCP's retransmission timers keep a site away for seconds after its links are back.
		end()
	}
	recorder.Sleep(ctx, r.cfg.sites.ttl+recoveryTime) // This outage must not excuse a session that the next outage ends.
}

// setSiteLinks sets the links between a site and all other sites.
func (r *runner) setSiteLinks(site int, link wan.Link) {
	for other := range r.cfg.nodes {
		if other != site {
			r.sites.SetLink(site, other, link)
		}
	}
}
