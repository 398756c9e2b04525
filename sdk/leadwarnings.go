package sdk

import (
	"context"
	"errors"
	"time"
)

const (
	// leadWarningInterval is the shortest time between two warnings of one call of Lead.
	leadWarningInterval = 30 * time.Second
	// credentialCheckInterval is how often Lead checks whether the client is disconnected because of its credential.
	credentialCheckInterval = 5 * time.Second
)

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

// addIfRejected reports the error of a campaign, if the error is likely to last until an operator acts.
func (w leadWarnings) addIfRejected(err error) {
	if errors.Is(err, ErrUnauthenticated) || errors.Is(err, ErrPermissionDenied) || errors.Is(err, ErrLimitReached) ||
		errors.Is(err, ErrNoSpace) {
		w.add("conch: cannot campaign; retrying", err)
	}
}

// logLeadWarnings logs the warnings about an election at a low rate, until ctx is done.
func (c *Client) logLeadWarnings(ctx context.Context, election string, warnings leadWarnings) {
	checks := time.NewTicker(credentialCheckInterval)
	defer checks.Stop()
	var loggedAt time.Time
	for {
		select {
		case w := <-warnings:
			if time.Since(loggedAt) >= leadWarningInterval {
				loggedAt = time.Now()
				c.loggerOrDefault().Warn(w.message, "election", election, "error", w.err)
			}
		case <-checks.C: // While the nodes reject the credential, requests do not fail, but wait for a connection.
			warnings.addIfRejected(c.conns.disconnectReason())
		case <-ctx.Done():
			return
		}
	}
}
