package crontab

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
)

const (
	// listingTTL is how long a replica stays listed after a crash.
	listingTTL = jobrecord.MaxRestartTime
	// A publisher repeats a failed attempt listingRetryDelay after that attempt began. After a rejection by a role or a quota, it waits
	// for rejectedListingRetryDelay, because the cluster counts and logs rejections.
	listingRetryDelay         = 5 * time.Second
	rejectedListingRetryDelay = time.Hour
	// stopListingTimeout limits how long an outage delays the exit of a replica.
	stopListingTimeout = time.Second
)

// The reasons for which a publisher stops.
var (
	errRetired = errors.New("no job has these connection settings any more")
	errStopped = errors.New("the replica stops")
)

// listedLine is what a publisher knows about a job.
type listedLine struct {
	text  string // see lineText
	hash  string // of the text or, in a named crontab, of the program; empty until it is computed
	since time.Time
	job   *Job
}

// listedFile is the scheduler's message to a publisher.
type listedFile struct {
	jobs   []Job
	denied map[string]bool // by name; these jobs are not listed
}

// publisher is the goroutine that keeps a replica's keys for one group of jobs. It writes only if a line has changed or its session is new.
type publisher struct {
	roster *SessionRoster
	id     string // ends the keys; two groups may have jobs under one path
	ctx    context.Context
	stop   context.CancelCauseFunc
	files  chan listedFile // holds only the latest file
	// isForeign receives the results of [jobrecord.IsForeign] for this replica; see peers.go.
	isForeign  chan bool
	foreignDue time.Time // see [jobrecord.Listing.ForeignDue]

	job      *Job                  // any job of the group, for its connection settings
	lines    map[string]listedLine // by the name of the job
	crontab  listedLine            // the whole crontab, if it is named; its hash and its time then stand for those of each line
	removed  map[string]time.Time  // when an edit took each job away, for at least listingTTL
	session  *listingSession       // nil until the first keys are written
	rejected map[string]time.Time  // when a role or a quota last rejected each key

	mu     sync.Mutex
	listed map[string]bool           // by the name of the job; false if its key was rejected
	needs  map[string]jobrecord.Need // by the name of the job; see peers.go
}

// listingSession is a session with its connection and its keys.
type listingSession struct {
	Connection
	*sdk.Session
	// clockOffset is the cluster's clock minus this machine's. It is measured once, so that equal lines give equal values.
	clockOffset time.Duration
	values      map[string]string             // by key, as last written
	watches     map[string]context.CancelFunc // by key; see watchPeers
}

func newPublisher(r *SessionRoster) *publisher {
	p := &publisher{
		roster: r, id: rand.Text(), files: make(chan listedFile, 1), isForeign: make(chan bool),
		removed: map[string]time.Time{}, rejected: map[string]time.Time{}, needs: map[string]jobrecord.Need{},
	}
	p.ctx, p.stop = context.WithCancelCause(context.Background())
	return p
}

// setJobs replaces the publisher's jobs, and does not block. It must not be called concurrently.
func (p *publisher) setJobs(f listedFile) {
	select {
	case <-p.files:
	default:
	}
	p.files <- f
}

// isListed reports whether the cluster has accepted the key of a job. isKnown is false until the cluster has responded.
func (p *publisher) isListed(job string) (isListed, isKnown bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	isListed, isKnown = p.listed[job]
	return isListed, isKnown
}

// run keeps the keys up to date until the publisher is stopped.
func (p *publisher) run() {
	var retry <-chan time.Time
	for {
		var lost <-chan struct{}
		if p.session != nil && retry == nil {
			lost = p.session.Done()
		}
		select {
		case f := <-p.files:
			p.updateLines(f)
		case isForeign := <-p.isForeign:
			p.noteForeign(isForeign)
		case <-lost:
		case <-retry:
		case <-p.ctx.Done():
			p.withdraw()
			return
		}
		retry = time.After(listingRetryDelay) // During an outage, an attempt is always waiting for the cluster to return.
		err := p.publish()
		if err == nil && p.session != nil && p.hashLines() { // Hashing a large file takes a second, for which the listing must not wait.
			err = p.publish()
		}
		if err == nil { // An error is not logged, because the workers report an outage or a wrong credential.
			retry = nil
		}
	}
}

// updateLines replaces the lines. An unchanged line keeps its hash and its time. A denied line vanishes as it does in a crash.
func (p *publisher) updateLines(f listedFile) {
	old, now := p.lines, time.Now()
	p.job, p.lines = &f.jobs[0], make(map[string]listedLine, len(f.jobs))
	maps.DeleteFunc(p.removed, func(_ string, at time.Time) bool { return now.Sub(at) > listingTTL })
	for _, job := range f.jobs {
		line, isKnown := old[job.Name]
		delete(old, job.Name)
		delete(p.removed, job.Name)
		if f.denied[job.Name] {
			continue
		}
		if !isKnown { // The grant that has ended a denial may also allow the key.
			delete(p.rejected, p.keyOf(job.Name))
		}
		if text := lineText(&job); text != line.text {
			line = listedLine{text: text, since: now}
		}
		line.job = &job
		p.lines[job.Name] = line
	}
	for name := range old {
		p.removed[name] = now
	}
	if p.job.Crontab == "" {
		return
	}
	if text := crontabText(f.jobs); text != p.crontab.text {
		p.crontab = listedLine{text: text, since: now}
	}
}

// hashLines computes the missing hashes, and reports whether there were any.
func (p *publisher) hashLines() (isChanged bool) {
	if p.job.Crontab != "" && p.crontab.hash == "" {
		p.crontab.hash, isChanged = hashLine(p.job.Crontab, p.crontab.text), true
	}
	for name, line := range p.lines {
		switch {
		case line.hash != "" || p.ctx.Err() != nil:
			continue
		case p.job.Crontab != "":
			line.hash = hashProgram(line.job)
		default:
			line.hash = hashLine(name, line.text)
		}
		p.lines[name], isChanged = line, true
	}
	return isChanged
}

// keyOf returns the key that lists a job.
func (p *publisher) keyOf(job string) string { return jobrecord.ListingPrefix(job) + p.id }

// publish writes the changed keys. If the session is missing or lost, publish moves all keys to a new session on a new connection, which
// also picks up a rotated credential. The old connection is closed only afterwards, because that deletes the keys of its session.
func (p *publisher) publish() error {
	maps.DeleteFunc(p.rejected, func(_ string, at time.Time) bool { return time.Since(at) >= rejectedListingRetryDelay })
	s, old := p.session, p.session
	if s == nil || s.Err() != nil || len(p.lines) == 0 {
		if !p.hasAcceptableKey() {
			p.replaceSession(nil)
			p.noteListed()
			return nil
		}
		var err error
		s, err = p.openSession()
		if isRejection(err) {
			if !errors.Is(err, sdk.ErrPermissionDenied) { // No job runs without a session, so the workers report that denial.
				p.logRejection(err)
			}
			for key := range p.encodeListings(0, time.Time{}) {
				p.rejected[key] = time.Now()
			}
			return p.publish()
		}
		if err != nil {
			return err
		}
	}
	err := p.writeKeys(p.ctx, s, time.Time{})
	if s != old {
		p.replaceSession(s)
	}
	if err == nil && len(s.values) == 0 { // A replica that is not listed needs no session.
		p.replaceSession(nil)
	}
	if p.session != nil {
		p.watchPeers(p.session)
	}
	p.noteListed()
	return err
}

// hasAcceptableKey reports whether any job has a key that was not rejected recently.
func (p *publisher) hasAcceptableKey() bool {
	for name := range p.lines {
		if p.rejected[p.keyOf(name)].IsZero() {
			return true
		}
	}
	return false
}

func (p *publisher) replaceSession(s *listingSession) {
	if p.session != nil {
		p.session.close()
	}
	p.session = s
}

func (p *publisher) openSession() (*listingSession, error) {
	conn, err := p.roster.cfg.Connect(p.job)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(p.ctx, conn.Timeout)
	defer cancel()
	s := &listingSession{Connection: conn, values: map[string]string{}, watches: map[string]context.CancelFunc{}}
	s.Session, err = conn.Client.NewSession(ctx, sdk.WithTTL(listingTTL), sdk.WithSessionLockDelay(0),
		sdk.WithLabels(map[string]string{"cmd": "conch cron"}))
	var found sdk.RangeResult
	if err == nil {
		found, err = conn.Client.Range(ctx, sdk.One(once.Key(p.job.Name)), sdk.KeysOnly(), sdk.WithClock())
	}
	if err != nil && (s.Session == nil || !errors.Is(err, sdk.ErrPermissionDenied)) { // One denied job must not hide the other jobs.
		conn.Close()
		return nil, err
	}
	if !found.Clock.Now.IsZero() {
		s.clockOffset = time.Until(found.Clock.Now)
	}
	return s, nil
}

// encodeListings returns the value of each key. stopped is zero while the replica runs.
func (p *publisher) encodeListings(clockOffset time.Duration, stopped time.Time) map[string]string {
	onCluster := func(t time.Time) time.Time { return t.Add(clockOffset).UTC().Truncate(time.Millisecond) }
	own := jobrecord.Listing{Host: jobrecord.TruncateText(p.roster.cfg.Host), PID: p.roster.pid, Started: onCluster(p.roster.started)}
	own.NotesNeed, own.HolderToken = true, p.job.HolderToken
	if p.job.Crontab != "" {
		own.Crontab = &jobrecord.ListedLine{Hash: p.crontab.hash, SinceMillis: onCluster(p.crontab.since).UnixMilli()}
	}
	if !p.foreignDue.IsZero() {
		own.ForeignDue = onCluster(p.foreignDue)
	}
	if !stopped.IsZero() {
		own.Stopped = onCluster(stopped)
	}
	listings := map[string]jobrecord.Listing{} // by key
	listingOf := func(job string) (l jobrecord.Listing, base string) {
		l, exists := listings[p.keyOf(job)]
		if !exists {
			l = own
			l.Jobs, l.Removed = map[string]jobrecord.ListedLine{}, map[string]time.Time{}
			listings[p.keyOf(job)] = l
		}
		_, base = jobrecord.SplitName(job)
		return l, base
	}
	for name, line := range p.lines {
		l, base := listingOf(name)
		listed := *cmp.Or(own.Crontab, &jobrecord.ListedLine{Hash: line.hash, SinceMillis: onCluster(line.since).UnixMilli()})
		listed.AllowsRun = line.job.AllowRun
		if own.Crontab != nil {
			listed.Position, listed.Program = jobrecord.ShortenPosition(line.job.Position()), line.hash
		}
		l.Jobs[base] = listed
	}
	for name, at := range p.removed {
		l, base := listingOf(name)
		l.Removed[base] = onCluster(at)
	}
	values := make(map[string]string, len(listings))
	for key, l := range listings {
		value, _ := json.Marshal(l) // Strings, numbers and the present time always encode.
		values[key] = string(value)
	}
	return values
}

// writeKeys makes a session's keys match the lines. Each key has its own request, because a role may allow only some of them. A rejected
// key is deleted, so that it shows no outdated line.
func (p *publisher) writeKeys(ctx context.Context, s *listingSession, stopped time.Time) error {
	apply := func(op sdk.Op) error {
		ctx, cancel := context.WithTimeout(ctx, s.Timeout)
		defer cancel()
		_, err := s.Txn(ctx, sdk.Txn{Then: []sdk.Op{op}})
		return err
	}
	values := p.encodeListings(s.clockOffset, stopped)
	for key, value := range values {
		if value == s.values[key] || !p.rejected[key].IsZero() {
			continue
		}
		switch err := apply(sdk.PutOp(key, []byte(value), sdk.OwnedBy(s.ID()))); {
		case isRejection(err):
			p.logRejection(err)
			p.rejected[key] = time.Now()
		case err != nil:
			s.values[key] = unknownValue
			return err
		default:
			s.values[key] = value
		}
	}
	for key := range s.values {
		if values[key] != "" && p.rejected[key].IsZero() {
			continue
		}
		if err := apply(sdk.DeleteOp(sdk.One(key), false)); err != nil && !isRejection(err) {
			return err
		}
		delete(s.values, key)
	}
	return nil
}

// unknownValue stands for the value of a key whose latest write has an unknown outcome.
const unknownValue = "?"

func isRejection(err error) bool {
	return errors.Is(err, sdk.ErrPermissionDenied) || errors.Is(err, sdk.ErrLimitReached) || errors.Is(err, sdk.ErrNoSpace)
}

// logRejection logs that a role or a quota has rejected a key, unless another key is rejected already.
func (p *publisher) logRejection(err error) {
	if len(p.rejected) == 0 {
		p.roster.cfg.Inform("conch jobs status cannot list this replica: %s", report.SingleLine(err.Error()))
	}
}

// noteListed updates the result of isListed.
func (p *publisher) noteListed() {
	p.mu.Lock()
	defer p.mu.Unlock()
	old, hasNewJob := p.listed, false
	p.listed = make(map[string]bool, len(p.lines))
	for name := range p.lines {
		switch key := p.keyOf(name); {
		case !p.rejected[key].IsZero():
			p.listed[name] = false
		case p.session != nil && cmp.Or(p.session.values[key], unknownValue) != unknownValue:
			p.listed[name], hasNewJob = true, hasNewJob || !old[name]
		}
	}
	maps.DeleteFunc(p.needs, func(name string, _ jobrecord.Need) bool { return p.lines[name].text == "" })
	if hasNewJob {
		p.roster.announceListed()
	}
}

// withdraw marks the keys as stopped, and leaves them to expire with the session. After a failure, they expire as they do after a crash.
func (p *publisher) withdraw() {
	if p.session == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), stopListingTimeout)
	defer cancel()
	_ = p.writeKeys(ctx, p.session, time.Now())
	if context.Cause(p.ctx) == errRetired { // The jobs may have moved to another publisher, whose keys are not written yet.
		time.AfterFunc(listingTTL, p.session.Connection.Close)
	}
}
