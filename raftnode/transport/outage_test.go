package transport

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/testkit/bubble"
)

// TestOnlyLongPeerOutageLogsWarning checks that a restarting peer causes no warning, and a peer that stays away causes one.
func TestOnlyLongPeerOutageLogsWarning(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		p, current := &peer{log: zerolog.New(&log)}, &outage{}
		failFor := func(d time.Duration) (infos, warnings int) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
				p.logDialFailure(errors.New("connection refused"), current)
			}
			return bytes.Count(log.Bytes(), []byte(`"info"`)), bytes.Count(log.Bytes(), []byte(`"warn"`))
		}
		if infos, warnings := failFor(outageWarningDelay); infos != 1 || warnings != 0 {
			t.Errorf("a short outage logged %d info and %d warning lines, want 1 and 0:\n%s", infos, warnings, &log)
		}
		if infos, warnings := failFor(time.Minute); infos != 1 || warnings != 1 {
			t.Errorf("a long outage logged %d info and %d warning lines, want 1 and 1:\n%s", infos, warnings, &log)
		}
	})
}
