package webui

import (
	"context"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/denials"
	"github.com/conch-lock/conch/coordinator/internal/failedterms"
	"github.com/conch-lock/conch/coordinator/internal/jobindex"
	"github.com/conch-lock/conch/coordinator/internal/warnings"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/advice"
	"github.com/conch-lock/conch/internal/health"
	"github.com/conch-lock/conch/sessions"
)

const (
	// warningInterval is how long the warnings are cached for all tabs.
	warningInterval = time.Second
	// warningTimeout is how long [UI.Warnings] indexes a large state before it returns the warnings found so far.
	warningTimeout = time.Second
	// warningJobParseTime limits the time that [UI.Warnings] spends on changed job records. By default, conch status waits for 5 s.
	warningJobParseTime = 2500 * time.Millisecond
	// maxOverdueCandidates is how many of the most contended locks, and of the longest held locks, are checked for being overdue.
	maxOverdueCandidates = 50
	// maxLeaderlessCandidates is how many of the elections that have most recently lost a leader are checked for a warning.
	maxLeaderlessCandidates = 2048
	// maxLeaderlessWarningAge ends the warning about an abandoned election, which never gets another leader. The warning ends
	// earlier if the loss of the leader leaves the history.
	maxLeaderlessWarningAge = 24 * time.Hour
)

// Warnings returns the overview's warnings, the most important first. If part is not nil, the result covers only the locks, elections
// and jobs that the viewer is permitted to see. Warnings omits [Config.Problems], whose result may be several seconds old.
func (p *UI) Warnings(ctx context.Context, part *Part) []*api.Look {
	var jobs []warnings.Warning
	if p.cfg.Jobs != nil {
		jobs = jobWarnings(p.cfg.Jobs.Read(ctx, jobindex.Query{ParseTime: warningJobParseTime, IsVisible: part.showsJob}))
	}
	lists := warningLists(part)
	p.warningCalls.Add(1)
	defer p.warningCalls.Add(-1)
	if !p.cfg.Do(ctx, func() { p.retainLists(lists) }) {
		return nil
	}
	defer p.cfg.Do(p.cfg.Context, func() { p.releaseLists(lists) })
	start := time.Now()
	var found []warnings.Warning
	for indexing := true; indexing; {
		ran := p.cfg.Do(ctx, func() {
			indexing = false // a panic, which the node logs, must end the loop
			if _, complete := p.updateLists(lists); !complete && time.Since(start) < warningTimeout {
				indexing = true
				return
			}
			found = warnings.Find(p.warningState(part, p.cfg.Status(part != nil), time.Now().UnixMilli()))
		})
		if !ran {
			return nil
		}
	}
	return warnings.Messages(append(found, jobs...))
}

// warningLists returns the lists that warningState reads.
func warningLists(part *Part) []listRef {
	return []listRef{
		part.list(kindLocks, Key{Order: ByWaiting}),
		part.list(kindLocks, Key{Order: BySince}),
		part.list(kindElections, Key{Order: ByUrgent}),
		part.list(kindSessions, Key{Order: ByUrgent}),
	}
}

// jobWarnings returns the warnings about the jobs of a snapshot.
func jobWarnings(s *jobindex.Snapshot) []warnings.Warning {
	return append(warnings.ForUnmonitoredJobs(s), warnings.ForJobs(s)...)
}

// warningCache is a table of warnings, which is valid for warningInterval. The page completes a node's warning from the table of nodes,
// so the cache is also invalid as soon as the state of a node changes.
type warningCache struct {
	table      *table
	updated    time.Time
	nodeStates []string
}

// warningTable returns the overview's table of warnings. Tabs without restricted permissions share one cached table.
func (p *UI) warningTable(t *tab, s *api.StatusResponse, now int64) *table {
	restricted := t.request.visiblePart != nil
	cached := &p.cachedWarnings
	if restricted {
		cached = &t.cachedWarnings
	}
	var nodeStates []string
	for _, n := range s.GetNodes() {
		nodeStates = append(nodeStates, n.GetState())
	}
	if c := *cached; c != nil && time.Since(c.updated) < warningInterval && slices.Equal(c.nodeStates, nodeStates) {
		return c.table
	}
	state := p.warningState(t.request.visiblePart, s, now)
	state.Jobs = t.jobs.warnings
	if p.cfg.Problems != nil {
		state.Problems = p.cfg.Problems(restricted, warnings.Messages(warnings.ForNodes(s, now)))
	}
	result, cell := &table{}, adviceCell(s)
	for _, w := range warnings.Find(state) {
		w.Advice = cell.ForWarning(w.Kind, w.Name, w.FailureTolerance)
		result.add(w.Key(), w)
	}
	result.total = len(result.keys)
	*cached = &warningCache{result, time.Now(), nodeStates}
	return result
}

// adviceCell returns the part of a status on which the advice depends.
func adviceCell(s *api.StatusResponse) advice.Cell {
	c := advice.Cell{Name: s.GetCell(), HasLeader: s.GetLeader() != ""}
	for _, n := range s.GetNodes() {
		c.Nodes = append(c.Nodes, adviceNode(n))
		for _, d := range n.GetDamage() {
			c.HasUnusableCertificates = c.HasUnusableCertificates || d.GetKind() == health.DamageCertificates
		}
	}
	return c
}

func adviceNode(n *api.NodeStatus) advice.Node {
	return advice.Node{Name: n.GetName(), Role: n.GetRole(), IsLearner: n.GetLearner()}
}

// warningState reads the locks, sessions and elections that may need a warning from the top of the sorted lists.
func (p *UI) warningState(part *Part, status *api.StatusResponse, now int64) warnings.State {
	c := p.catalog
	top := func(kind int, order Order, n int) []string {
		return c.collectionOf(kind).list(part.list(kind, Key{Order: order}).key).Names(0, n, false)
	}
	s := warnings.State{Status: status, NowMillis: now, ShardGroups: c.shardGroups(part, now), FailedTerms: p.failedTerms(part)}
	if part == nil {
		s.ElectionCount = int(c.m.Store().Len(store.Elections))
		s.CAs = p.cfg.Certificates.CAs()
	}
	for _, name := range append(top(kindLocks, ByWaiting, maxOverdueCandidates), top(kindLocks, BySince, maxOverdueCandidates)...) {
		if r, ok := c.lockRow(name); ok {
			host := labelValue(sessions.Labels(r.Labels), "host")
			s.Locks = append(s.Locks, warnings.Lock{
				Name: name, Host: host, Waiting: r.Waiting, HeldSince: r.Since, TypicalHold: r.TypicalHold,
			})
		}
	}
	for _, name := range top(kindSessions, ByUrgent, warnings.MaxPerKind) {
		if h, ok := c.silentHolder(c.m.Sessions().Get(SessionOf(name))); ok {
			s.SilentHolders = append(s.SilentHolders, h)
		}
	}
	s.DisconnectedHolders = c.disconnectedHolders(part)
	s.Denials = p.visibleDenials(part)
	s.Elections = c.leaderlessElections(top(kindElections, ByUrgent, maxLeaderlessCandidates), &s)
	return s
}

// leaderlessElections returns the first elections among names that need a warning, except shards, whose group has the warning. Elections
// that keep failing have a limit of their own. They lose a leader again and again, and would displace those that have long had none.
func (c *catalog) leaderlessElections(names []string, s *warnings.State) (list []warnings.LeaderlessElection) {
	keepsFailing := map[string]bool{}
	for _, e := range s.FailedTerms.Failing {
		keepsFailing[e.Name] = true
	}
	examined := map[bool]int{} // by whether the election keeps failing
	for _, name := range names {
		if examined[keepsFailing[name]] == warnings.MaxPerKind || warnings.IsShardOf(s.ShardGroups, name) {
			continue
		}
		r, ok := c.electionRow(name)
		if !ok {
			continue
		}
		examined[keepsFailing[name]]++
		record, _ := c.m.Store().Get(store.Elections, name)
		since := c.electionChangeMillis(name)
		recent := record.Mod > c.m.Store().Compacted() && s.NowMillis-since < maxLeaderlessWarningAge.Milliseconds()
		if r.LeaderLost && recent {
			list = append(list, warnings.LeaderlessElection{
				Name: name, Term: uint64(r.Term), Since: since, Waiting: r.Waiting, Failure: r.Failure,
			})
		}
	}
	return list
}

// failedTerms returns the failing elections that a viewer may see.
func (p *UI) failedTerms(part *Part) (r failedterms.Report) {
	if p.cfg.FailedTerms != nil {
		r = p.cfg.FailedTerms()
	}
	if part != nil {
		r.Failing = slices.DeleteFunc(r.Failing, func(e failedterms.Election) bool { return !part.Elections.Has(e.Name) })
	}
	return r
}

// silentHolder describes a session's oldest claim, if the claim is granted and the session has missed keep-alives.
func (c *catalog) silentHolder(s *sessions.Session) (h warnings.SilentHolder, ok bool) {
	expiry := c.expiryIfSilent(s)
	if expiry == 0 {
		return h, false
	}
	oldest := c.m.Locks().Oldest(s.ID, 1)
	if len(oldest) == 0 || !oldest[0].Granted() {
		return h, false
	}
	r, _ := c.lockRow(string(oldest[0].Names(nil)[0]))
	return warnings.SilentHolder{
		Name:          r.Name,
		Host:          truncateText(labelValue(c.labelsOf(oldest[0]), "host")),
		NextHost:      r.NextHost,
		Waiting:       r.Waiting,
		Session:       s.ID,
		LastKeepAlive: expiry - int64(s.TTL/sessions.Millisecond),
		Expiry:        expiry,
	}, true
}

// visibleDenials returns the lasting denials of the names that the viewer may see, and those of the viewer's team.
func (p *UI) visibleDenials(part *Part) []denials.Denial {
	if p.cfg.Denials == nil {
		return nil
	}
	return slices.DeleteFunc(p.cfg.Denials(), func(d denials.Denial) bool {
		filter := part.nameFilter(kindLocks)
		if d.Kind == rbac.Elections {
			filter = part.nameFilter(kindElections)
		}
		return filter != nil && !filter.Has(d.Name) && (part.IsOwnTeam == nil || !part.IsOwnTeam(d.Identity))
	})
}
