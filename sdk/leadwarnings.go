package sdk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	// leadWarningInterval is the shortest time between two warnings of one call of Lead.
	leadWarningInterval = 30 * time.Second
	// outageCheckInterval is how often Lead checks its session. An outage must last for two checks, so a failover causes no warning.
	outageCheckInterval = 5 * time.Second
	// minIgnoredLossDelay is how long a leader's function may take to return without an error in the log, even without a lock delay.
	minIgnoredLossDelay = time.Second
)

const (
	cannotCampaign = "conch: cannot campaign; retrying"
	lossIgnored    = "conch: the leader's function has not returned after the loss, so this replica is not a standby"
)

var errNoResponse = errors.New("the cluster does not respond, and may have lost its quorum")

// leadWarning is a problem that Lead retries, so that its caller never gets the error.
type leadWarning struct {
	message string
	err     error
}

// leadWarnings passes the warnings of one call of Lead to the goroutine that logs them, so that a blocked log does not stop the work.
type leadWarnings chan leadWarning

// add reports a problem, unless w is nil or an earlier problem still waits for the log.
func (w leadWarnings) add(message string, err error) {
	select {
	case w <- leadWarning{message, err}:
	default:
	}
}

// campaign implements CampaignOption.
func (w leadWarnings) campaign(o *campaignOptions) { o.warnings = w }

// outage returns why the shared session cannot be opened or kept alive at the moment, or nil if it can. Requests do not fail then,
// but wait.
func (sh *sharedSession) outage() error {
	sh.table.mu.Lock()
	s, isOpening := sh.session, sh.opening != nil
	sh.table.mu.Unlock()
	if !isOpening && (s == nil || s.State() != Jeopardy) {
		return nil
	}
	return cmp.Or(sh.table.conns.disconnectReason(), errNoResponse)
}

// logLeadWarnings logs the warnings about an election at a low rate, until ctx is done.
func (c *Client) logLeadWarnings(ctx context.Context, election string, warnings leadWarnings) {
	checks := time.NewTicker(outageCheckInterval)
	defer checks.Stop()
	var loggedAt time.Time
	var previousOutage error
	for {
		select {
		case w := <-warnings:
			if time.Since(loggedAt) >= leadWarningInterval {
				loggedAt = time.Now()
				c.loggerOrDefault().Warn(w.message, "election", election, "error", withStack(w.err))
			}
		case <-checks.C:
			outage := c.shared.outage()
			if outage != nil && previousOutage != nil {
				warnings.add(cannotCampaign, outage)
			}
			previousOutage = outage
		case <-ctx.Done():
			return
		}
	}
}

// withStack returns the value to log for err. Only the text handler of log/slog prints an error with %+v by itself.
func withStack(err error) any {
	if _, hasDetails := err.(fmt.Formatter); hasDetails {
		return fmt.Sprintf("%+v", err)
	}
	return err
}

// logIgnoredLoss logs errors at a low rate while the function of Lead outlasts a loss by more than the lock delay. The caller must
// call stop when the function has returned.
func (l *Leadership) logIgnoredLoss() (stop func()) {
	returned := make(chan struct{})
	stopWaiting := context.AfterFunc(l.ctx, func() { // Nobody waits for this goroutine, so a blocked log delays no handover.
		if !errors.Is(context.Cause(l.ctx), ErrLost) {
			return
		}
		lostAt := time.Now()
		for wait := max(l.delay, minIgnoredLossDelay); ; wait = leadWarningInterval {
			select {
			case <-returned:
				return
			case <-time.After(wait):
			}
			l.session.table.loggerOrDefault().Error(lossIgnored, "election", l.Name(), "lost_for", time.Since(lostAt).Round(time.Second))
		}
	})
	return func() {
		stopWaiting()
		close(returned)
	}
}
