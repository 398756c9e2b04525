//go:build linux && !portable_supervisor

package supervisor

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/admin"
)

// This file finds out whether a handover would work while there is still time to correct the settings.

// cannotHandOver is the format of the warning. Its verb is for the cause and the remedy.
const cannotHandOver = "if the program dies, its locks will stay held until they expire: %s"

const (
	// settleTime is how long a library may take to report the end of a session.
	settleTime = 3 * time.Second
	// maxChecks limits the attempts for a program whose sessions all end before the supervisor can look at them.
	maxChecks = 10
)

var errOtherCell = errors.New("the cell does not have the program's session")

// checkHandover warns if the supervisor could not end the program's first session.
func (s *supervisor) checkHandover(running context.Context) {
	for range maxChecks {
		var session admin.Death
		select {
		case session = <-s.sessions.opened:
		case <-running.Done():
			return
		}
		err := s.tryHandover(running, session)
		if err == errOtherCell && sleep(running, settleTime) && !s.sessions.has(session) {
			select {
			case <-s.sessions.opened: // That session may have ended too, so wait for a new one.
			default:
			}
			continue
		}
		if err != nil && running.Err() == nil {
			s.program.PrintAlways(cannotHandOver, s.describe(err))
		}
		return
	}
}

// tryHandover reports a death with a wrong nonce. That tests the connection, the permission and the feature level, and ends nothing.
func (s *supervisor) tryHandover(ctx context.Context, session admin.Death) error {
	ctx, cancel := context.WithTimeout(ctx, s.program.Timeout)
	defer cancel()
	session.Nonce = slices.Clone(session.Nonce)
	session.Nonce[0]++
	return s.withClient(ctx, func(client *sdk.Client) error {
		c := admin.New(client)
		if err := c.ReportDeath(ctx, session); !errors.Is(err, sdk.ErrSessionNotFound) {
			return err
		}
		if _, err := c.ShowSession(ctx, session.Session); errors.Is(err, sdk.ErrSessionNotFound) {
			return errOtherCell
		}
		return nil
	})
}

// describe returns the cause of a failed handover, and its remedy.
func (s *supervisor) describe(err error) string {
	if errors.Is(err, sdk.ErrNotEnabled) {
		return "a quick handover needs feature level 8: upgrade all nodes, and remove --max-level"
	}
	return s.program.Messages.DescribeError(err) + "; set CONCH_URL to the URL that the program uses"
}
