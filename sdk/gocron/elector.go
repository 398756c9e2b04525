package conchcron

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/conch-lock/conch/sdk"
)

// ElectorConfig configures an Elector. Election and Every are required.
type ElectorConfig struct {
	// Election is the name of the election. All processes that share a schedule must use the same name.
	Election string
	// Every is the shortest interval between two ticks of a job; see the package documentation. Only Task uses it.
	Every time.Duration
	// Options are campaign options, such as a value for observers (sdk.WithValue) or a priority.
	Options []sdk.CampaignOption
}

// Elector implements gocron.Elector. It campaigns until it is closed, and campaigns again if it loses the
// leadership. It is safe for concurrent use.
type Elector struct {
	client *sdk.Client
	cfg    ElectorConfig
	ticks  tickRecorder

	stop     context.CancelCauseFunc
	done     chan struct{} // closed when the elector has left the election
	draining atomic.Bool   // the leadership is ending, and waits for its jobs to return

	mu      sync.Mutex
	current *tenure       // nil unless this process is the leader
	err     error         // why the elector has left the election; nil until then
	changed chan struct{} // closed and replaced when current changes
}

// tenure is one leadership of an Elector, with the jobs that run under it.
type tenure struct {
	*sdk.Leadership
	ctx  context.Context // canceled when the elector is closed
	jobs sync.WaitGroup  // counts the running jobs
}

// closeGrace is how long Close waits for running jobs.
const closeGrace = time.Second

var _ gocron.Elector = (*Elector)(nil)

// NewElector makes this process a candidate until Close is called. The client must outlive the Elector. A leader
// that dies is replaced after its client's Config.SessionTTL and Config.SessionLockDelay, or at once under conch supervise.
func NewElector(client *sdk.Client, cfg ElectorConfig) (*Elector, error) {
	t, err := newTickRecorder(cfg.Every)
	if err != nil {
		return nil, err
	}
	if cfg.Election == "" {
		return nil, errors.New("conchcron: Election is required")
	}
	ctx, stop := context.WithCancelCause(context.Background())
	e := &Elector{client: client, cfg: cfg, ticks: t, stop: stop, done: make(chan struct{}), changed: make(chan struct{})}
	go e.campaign(ctx)
	return e, nil
}

// campaign keeps this process in the election until ctx is done or the cell rejects the candidate permanently.
func (e *Elector) campaign(ctx context.Context) {
	defer close(e.done)
	err := e.client.Lead(ctx, e.cfg.Election, func(termCtx context.Context, _ sdk.Token) error {
		l, _ := sdk.LeadershipOf(termCtx)
		t := &tenure{Leadership: l, ctx: ctx}
		e.setTenure(t)
		<-termCtx.Done()
		e.setTenure(nil)
		e.draining.Store(true)
		t.jobs.Wait()
		e.draining.Store(false)
		return context.Cause(termCtx)
	}, e.cfg.Options...)
	if ctx.Err() != nil {
		err = ErrClosed
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.err = err
}

func (e *Elector) setTenure(t *tenure) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.current = t
	close(e.changed)
	e.changed = make(chan struct{})
}

// IsLeader returns nil if this process is the leader, and ErrNotLeader otherwise. If the elector has left the
// election, the error also wraps the reason. IsLeader sends no request. It compares the leadership's deadline with
// the clock, so it is correct even after the process was suspended.
func (e *Elector) IsLeader(context.Context) error {
	e.mu.Lock()
	err, rejection := e.checkLeader(), e.err
	e.mu.Unlock()
	e.ticks.failures.warn(e.client, DefaultPrefix+e.cfg.Election, "no job can start, because the elector has left its election", rejection)
	return err
}

// checkLeader is IsLeader for callers that hold mu.
func (e *Elector) checkLeader() error {
	err := e.err
	if e.current != nil {
		err = e.current.Err()
		if err == nil {
			return nil
		}
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	}
	return ErrNotLeader
}

// beginJob registers a job in the current tenure. The elector does not resign until the job calls jobs.Done.
func (e *Elector) beginJob() (*tenure, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if err := e.checkLeader(); err != nil {
		return nil, err
	}
	e.current.jobs.Add(1)
	return e.current, nil
}

// Lead blocks until this process is the leader, and returns the leadership, which can set a value or be
// transferred. The error is the context's error, or the reason why the elector left the election, such as
// ErrClosed.
func (e *Elector) Lead(ctx context.Context) (*sdk.Leadership, error) {
	for {
		e.mu.Lock()
		l, changed := e.current, e.changed
		e.mu.Unlock()
		if l != nil && l.Err() == nil {
			return l.Leadership, nil
		}
		select {
		case <-changed:
		case <-e.done:
			e.mu.Lock()
			defer e.mu.Unlock()
			return nil, e.err
		case <-ctx.Done():
			return nil, fmt.Errorf("conchcron: stopped waiting to become leader of %q: %w", e.cfg.Election, context.Cause(ctx))
		}
	}
}

// Task wraps fn as the function of the named job, for gocron.NewTask. The wrapper records the tick in the cluster,
// and then calls fn with the tick and the leader's fencing token. It skips fn and returns ErrRan if the tick has
// already run, or ErrNotLeader or ErrLost if this process is no longer the leader.
//
// For a job that does not use Task, the elector guarantees only that no other process is the leader.
func (e *Elector) Task(job string, fn Func) func(ctx context.Context) error {
	name := DefaultPrefix + e.cfg.Election + "/" + job
	return func(ctx context.Context) error {
		t, err := e.beginJob()
		if err != nil {
			return err
		}
		defer t.jobs.Done()
		b, err := e.recordTick(ctx, t.Leadership, name)
		if err != nil {
			e.ticks.failures.warn(e.client, name, "the job cannot start", err)
			return err
		}
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		defer context.AfterFunc(t.ctx, func() { cancel(context.Cause(t.ctx)) })()
		return b.runJob(ctx, fn)
	}
}

// recordTick records the start of a job's run in the cell. It gives up after half of Every, when the tick has passed.
func (e *Elector) recordTick(ctx context.Context, l *sdk.Leadership, job string) (*activeRun, error) {
	ctx, cancel := context.WithTimeout(ctx, e.ticks.beginTimeout)
	defer cancel()
	return e.ticks.beginRun(ctx, e.client, l, job)
}

// Close leaves the election, and cancels the contexts of the running jobs of Task. If this process leads, it resigns when
// those jobs have returned. Close waits for them for at most a second, and may be called again to keep waiting.
func (e *Elector) Close(ctx context.Context) error {
	e.stop(ErrClosed)
	grace := time.After(closeGrace)
	for {
		select {
		case <-e.done:
			return nil
		case <-grace:
			if e.draining.Load() {
				return nil
			}
		case <-ctx.Done():
			return fmt.Errorf("conchcron: Close stopped waiting for the elector to shut down: %w", context.Cause(ctx))
		}
	}
}
