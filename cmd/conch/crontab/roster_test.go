package crontab

import (
	"time"

	"github.com/conch-lock/conch/sdk/once"
)

// noRoster lists no replica.
type noRoster struct{}

func (noRoster) SetJobs([]Job, map[string]bool)               {}
func (noRoster) Listed() <-chan struct{}                      { return nil }
func (noRoster) Reconcile(*Job, *once.Record, time.Time) bool { return false }
func (noRoster) Stop()                                        {}
