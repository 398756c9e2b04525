package conchcron

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
)

// MinEvery is the minimum value of Every.
const MinEvery = 10 * time.Millisecond

// tickRecorder tells ticks apart, and records the last run of each job in the cell.
//
// gocron passes a locker only the job's name, and an elector nothing at all. Neither sees the schedule, so a tick is identified
// by the time at which gocron requests it.
type tickRecorder struct {
	every        time.Duration // the shortest interval between two ticks
	beginTimeout time.Duration // how long a tick may wait for the cluster before its run begins
	now          func() time.Time
	clock        func(sdk.RangeResult) once.Clock // extracts the cluster's clock from a read
	failures     *failureLog
}

func newTickRecorder(every time.Duration) (tickRecorder, error) {
	if every < MinEvery {
		return tickRecorder{}, fmt.Errorf(
			"conchcron: invalid Every %v: must be the shortest interval between two scheduled runs of the job, and at least %v",
			every, MinEvery)
	}
	failures := &failureLog{warnedAt: map[string]time.Time{}}
	return tickRecorder{every: every, beginTimeout: every / 2, now: time.Now, clock: clockOf, failures: failures}, nil
}

func clockOf(r sdk.RangeResult) once.Clock { return once.Clock{Now: r.Clock.Now, Moved: r.Clock.Moved} }

// dueTime estimates when the tick was due that gocron requests at now, possibly a little late. Most schedules are due at whole
// minutes, or at multiples of every if that is shorter. Other schedules are due at whole seconds.
func (t tickRecorder) dueTime(now time.Time) time.Time {
	unit := min(t.every, time.Minute)
	if near := now.Round(unit); now.Sub(near).Abs() < unit/4 {
		return near
	}
	return now.Truncate(min(time.Second, t.every/2))
}

// holder is the *sdk.Lock or *sdk.Leadership under which a tick runs.
type holder interface {
	Name() string
	Token() sdk.Token
	Session() *sdk.Session
	Err() error
	Context() context.Context
}

// activeRun is a run of a job whose start has been recorded in the cell.
type activeRun struct {
	Run
	ticks  tickRecorder
	client *sdk.Client
	holder holder
	job    string
	run    once.Run
	began  time.Time // on the real clock, which tests do not replace
	ended  bool      // recordEnd has been called
}

// history is a job's record as it was read from the cluster.
type history struct {
	record      once.Record
	clock       once.Clock
	modRevision uint64 // of the record's key
}

// maxWriteAttempts limits how often a run reads and writes the record while operators keep changing it.
const maxWriteAttempts = 10

// beginRun records that the job's current tick runs now under h. It returns ErrRan if the tick has already run, and ErrPaused if
// the job is paused.
func (t tickRecorder) beginRun(ctx context.Context, client *sdk.Client, h holder, job string) (b *activeRun, err error) {
	called := t.now().UTC()
	for range maxWriteAttempts {
		b, err = t.tryBeginRun(ctx, client, h, job, called)
		if !errors.Is(err, once.ErrChanged) {
			break
		}
	}
	return b, err
}

// tryBeginRun makes one attempt of beginRun. It returns once.ErrChanged if the record changes between its read and its write.
func (t tickRecorder) tryBeginRun(ctx context.Context, client *sdk.Client, h holder, job string, called time.Time) (*activeRun, error) {
	read, err := t.readHistory(ctx, client, job)
	if err != nil {
		return nil, err
	}
	if read.record.Paused(cmp.Or(read.clock.Now, called)) {
		return nil, ErrPaused
	}
	now := t.schedule().Called(called, read.clock.Now)
	run, due := read.record.Next(t.schedule(), now, false)
	if !due {
		return nil, fmt.Errorf("%w: the job last ran at %s, and the next run is due %v later",
			ErrRan, read.record.Last().Begin.Format(time.RFC3339Nano), t.every)
	}
	run.Token = uint64(h.Token())
	run.At(called, read.clock)
	run.Host, _ = os.Hostname()
	if h.Name() != job {
		run.Under = h.Name()
	}
	b := &activeRun{
		Token: h.Token(), Due: t.dueTime(now),
		ticks:  t,
		client: client,
		holder: h,
		job:    job,
		run:    run,
		began:  time.Now(),
	}
	read.record.Put(t.schedule(), run)
	if err := b.writeStart(ctx, read); err != nil {
		return nil, err
	}
	return b, nil
}

func (t tickRecorder) schedule() once.Schedule { return once.Schedule{Every: t.every, Floating: true} }

// putIfUnchanged returns the transaction that writes the job's record unless that has changed since it was read.
func (b *activeRun) putIfUnchanged(h history) (sdk.Txn, error) {
	value, err := h.record.Encode()
	if err != nil {
		return sdk.Txn{}, fmt.Errorf("conchcron: %w", err)
	}
	return sdk.Txn{
		If:   []sdk.Compare{sdk.ModRevisionIs(once.Key(b.job), sdk.Equal, h.modRevision)},
		Then: []sdk.Op{sdk.PutOp(once.Key(b.job), value)},
	}, nil
}

// writeStart writes the record that starts the run. It returns ErrLost unless the lock or leadership is held, and once.ErrChanged if the
// history has changed since it was read.
func (b *activeRun) writeStart(ctx context.Context, h history) error {
	ifUnchanged, err := b.putIfUnchanged(h)
	if err != nil {
		return err
	}
	res, err := b.holder.Session().Txn(ctx, sdk.Txn{
		If:   []sdk.Compare{sdk.LockHeld(b.holder.Name(), b.holder.Token())},
		Then: []sdk.Op{sdk.TxnOp(ifUnchanged)},
	})
	switch {
	case err != nil:
		return fmt.Errorf("conchcron: %w", err)
	case !res.Succeeded:
		return fmt.Errorf("%w: fencing token %d of %q is not the current one", ErrLost, b.holder.Token(), b.holder.Name())
	case !res.Results[0].Txn.Succeeded:
		return fmt.Errorf("conchcron: %w", once.ErrChanged)
	}
	return nil
}

// readHistory reads the job's record. A job without a record may have its last tick in jobrecord.LastTickKey.
func (t tickRecorder) readHistory(ctx context.Context, client *sdk.Client, job string) (history, error) {
	kv, clock, err := t.readKey(ctx, client, once.Key(job))
	if err != nil {
		return history{}, err
	}
	r, err := once.Parse(kv.Value)
	if err != nil {
		return history{}, fmt.Errorf("conchcron: key %q: %w", kv.Key, err)
	}
	r.Correct(time.UTC, clock)
	var last sdk.KeyValue
	if kv.ModRevision == 0 {
		last, _, err = t.readKey(ctx, client, jobrecord.LastTickKey(job))
		if err != nil {
			return history{}, err
		}
	}
	if last.ModRevision != 0 {
		ran, err := time.Parse(time.RFC3339Nano, string(last.Value))
		if err != nil {
			return history{}, fmt.Errorf("conchcron: key %q must contain the time of the job's last run: %w", last.Key, err)
		}
		r.Put(t.schedule(), once.Run{Begin: ran, End: ran.Add(t.every), Attempt: 1, Started: ran})
	}
	return history{record: r, clock: clock, modRevision: kv.ModRevision}, nil
}

// readKey returns a key and the cluster's clock. A missing key has no value and revision 0.
func (t tickRecorder) readKey(ctx context.Context, client *sdk.Client, key string) (sdk.KeyValue, once.Clock, error) {
	found, err := client.Range(ctx, sdk.One(key), sdk.WithClock())
	if err != nil {
		return sdk.KeyValue{}, once.Clock{}, fmt.Errorf("conchcron: %w", err)
	}
	kv := sdk.KeyValue{Key: key}
	if len(found.KVs) > 0 {
		kv = found.KVs[0]
	}
	return kv, t.clock(found), nil
}

// runJob runs fn, and records how it ended. fn's context is canceled when ctx is done, or with the reason as its cause when the
// lock or leadership is lost. The error reports such a loss even if fn returned nil.
func (b *activeRun) runJob(ctx context.Context, fn Func) (err error) {
	if err := b.holder.Err(); err != nil {
		return fmt.Errorf("%w: %w", ErrLost, err)
	}
	jobCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(b.holder.Context(), func() { cancel(context.Cause(b.holder.Context())) })()
	err = errPanicked // The result is recorded in a deferred call, so that a panic keeps its stack and reaches gocron.
	defer func() {
		if err == errPanicked {
			err = fmt.Errorf("%w\n%s", err, debug.Stack()) // A listener of gocron gets only the panic's value.
		}
		err = b.endJob(ctx, err)
	}()
	return fn(jobCtx, b.Run)
}

var errPanicked = errors.New("the function panicked")

// endJob records the result of the job's function, and returns the result of runJob.
func (b *activeRun) endJob(ctx context.Context, err error) error {
	b.ticks.failures.warn(b.client, b.job, "the job failed", err)
	if lost := b.holder.Err(); lost != nil {
		if !errors.Is(err, lost) {
			err = errors.Join(fmt.Errorf("conchcron: lock or leadership lost while the job ran: %w", lost), err)
		}
		return err
	}
	exit := 0
	if err != nil {
		exit = 1
	}
	b.recordEnd(ctx, &exit)
	return err
}

// maxResultTimeout limits how long a finished run waits for the cluster.
const maxResultTimeout = 10 * time.Minute

// recordEnd records the end of the job, at most once. exit is nil if the outcome is unknown. In an outage, recordEnd keeps trying for half
// of the job's interval, or for closeTimeout once ctx is done. A run whose end is not recorded is reported as lost.
func (b *activeRun) recordEnd(ctx context.Context, exit *int) {
	if b.ended {
		return
	}
	b.ended = true
	took := time.Since(b.began)
	writeCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), min(max(b.ticks.every/2, closeTimeout), maxResultTimeout))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(closeTimeout, cancel) })()
	var err error
	for range maxWriteAttempts {
		err = b.writeEnd(writeCtx, took, exit)
		// The client itself retries after the other errors of an outage.
		if !errors.Is(err, once.ErrChanged) && !errors.Is(err, sdk.ErrUnknownOutcome) {
			break
		}
	}
	b.ticks.failures.warn(b.client, b.job, "the job's result was not recorded, so the run counts as lost", err)
}

// writeEnd adds the result to the job's record, if that still has the run. The write does not check the lock or leadership, which an
// outage may have cost since the job ended. It returns once.ErrChanged if the record changes between its read and its write.
func (b *activeRun) writeEnd(ctx context.Context, took time.Duration, exit *int) error {
	read, err := b.ticks.readHistory(ctx, b.client, b.job) // An operator may have paused or removed the job during the run.
	if err != nil || !jobrecord.EndRun(&read.record, b.run, took, exit) {
		return err
	}
	ifUnchanged, err := b.putIfUnchanged(read)
	if err != nil {
		return err
	}
	res, err := b.client.Txn(ctx, ifUnchanged)
	switch {
	case err != nil:
		return fmt.Errorf("conchcron: %w", err)
	case !res.Succeeded:
		return fmt.Errorf("conchcron: %w", once.ErrChanged)
	}
	return nil
}

// Run describes the run of one tick.
type Run struct {
	// Token is the fencing token of the leadership or lock.
	Token sdk.Token
	// Due is when the tick was due, and is unique among the runs of a job. It is rounded to the minute for schedules
	// that fire on whole minutes, such as crontabs. Otherwise it is rounded to the second, or to a multiple of Every
	// if Every is shorter.
	Due time.Time
}

// Func is a job. It receives its tick and fencing token. The context is canceled when the scheduler stops, or when
// the leadership or lock is lost. The job must then stop writing immediately.
type Func func(ctx context.Context, r Run) error
