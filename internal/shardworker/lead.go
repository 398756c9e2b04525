package shardworker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"time"

	"github.com/conch-lock/conch/internal/shardplan"
	"github.com/conch-lock/conch/sdk"
)

// The pause after a shard's failure doubles from minBackoff to maxBackoff, and is reset by a run of backoffResetAfter. minBackoff leaves
// every other worker its turn to rescue the shard.
const (
	minBackoff        = 4 * rescueDelay
	maxBackoff        = time.Minute
	backoffResetAfter = 30 * time.Second
)

var (
	errWithdrawn = errors.New("the plan has changed")
	errReturned  = errors.New("no error")
)

// startLocked campaigns for a shard in a new goroutine, and runs its work. A rescue does not wait in the queue.
func (m *member) startLocked(ctx context.Context, shard int, isRescue bool) {
	s := &m.slots[shard]
	ctx, stop := context.WithCancelCause(ctx)
	s.stop = stop
	m.running.Go(func() {
		defer stop(nil)
		ran, failure := m.campaignAndWork(ctx, shard, isRescue)
		var backoff time.Duration
		m.update(func() {
			s.stop, s.leadership, s.idleAt = nil, nil, time.Now()
			if ran >= backoffResetAfter {
				s.backoff = 0
			}
			if failure != nil {
				backoff = min(max(2*s.backoff, minBackoff), maxBackoff)
				s.backoff, s.retryAt = backoff, s.idleAt.Add(backoff)
			}
		})
		if failure != nil {
			m.Log(slog.LevelWarn, shardplan.ElectionName(m.Name, shard), fmt.Sprintf("%v; leaving it to others for %v", failure, backoff))
		}
	})
}

// campaignAndWork returns how long the work ran. failure is set if the worker must back off from the shard.
func (m *member) campaignAndWork(ctx context.Context, shard int, isRescue bool) (ran time.Duration, failure error) {
	name, reason := shardplan.ElectionName(m.Name, shard), "it is part of this worker's share"
	options := []sdk.CampaignOption{
		sdk.WithElectionDelay(m.LockDelay), sdk.WithCandidateLabels(map[string]string{shardplan.WorkerLabel: m.permit.Token().String()}),
	}
	if isRescue {
		options, reason = append(options, sdk.WithWait(0)), "it had no owner"
	}
	unhealthy := make(chan error, 1)
	if m.HasHealthCheck {
		options = append(options, failHealthCheckOn(unhealthy))
	}
	l, err := m.permit.Session().Campaign(ctx, name, m.Value, options...)
	switch {
	case err == nil:
	case ctx.Err() != nil, m.permit.Err() != nil, errors.Is(err, sdk.ErrHeld):
		return 0, nil
	default:
		return 0, fmt.Errorf("cannot campaign: %w", err)
	}
	defer release(l.Resign)
	if ctx.Err() != nil || m.permit.Err() != nil {
		return 0, nil
	}

	m.update(func() { m.slots[shard].leadership = l })
	m.Log(slog.LevelInfo, name, fmt.Sprintf("gained with token %d: %s", l.Token(), reason))
	held, cancelHeld := withCancelOn(l.Context(), m.permit.Context())
	defer cancelHeld(nil)
	ctx, cancel := withCancelOn(ctx, held)
	defer cancel(nil)
	began := time.Now()
	err = m.Work(ctx, Shard{Index: shard, Leadership: l, Permit: m.permit, Held: held})
	ran = time.Since(began)

	switch lost := cmp.Or(l.Err(), m.permit.Err()); {
	case errors.Is(lost, sdk.ErrResigned):
		return ran, errors.New("gave up: its work has resigned")
	case lost != nil:
		m.Log(slog.LevelWarn, name, fmt.Sprintf("lost: %v", lost))
	case ctx.Err() != nil:
		m.Log(slog.LevelInfo, name, fmt.Sprintf("gave up: %v", context.Cause(ctx)))
		if m.HasHealthCheck && errors.Is(context.Cause(ctx), sdk.ErrUnhealthy) {
			unhealthy <- context.Cause(ctx)
			<-l.Done()
		}
	default:
		return ran, fmt.Errorf("gave up: its work has ended (%w)", cmp.Or(err, errReturned))
	}
	return ran, nil
}

// failHealthCheckOn returns the option for a health check that succeeds until an error arrives. The cluster then records why the leader
// has resigned, and warns if no other worker takes over.
func failHealthCheckOn(unhealthy <-chan error) sdk.CampaignOption {
	isFirst := true
	check := func(ctx context.Context) error {
		if isFirst { // The campaign begins after the first result.
			isFirst = false
			return nil
		}
		select {
		case err := <-unhealthy:
			return err
		case <-ctx.Done():
			return nil
		}
	}
	return sdk.WithHealthCheck(sdk.HealthCheck{Check: check, Interval: time.Millisecond, Timeout: math.MaxInt64, Failures: 1})
}
