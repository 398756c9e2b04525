package main

import (
	"fmt"
	"time"

	"github.com/conch-lock/conch/cmd/conch/tzdata"
)

// requireCurrentTimeZones rejects a release of a commit that is over a year newer than the embedded time zone rules. The commit's time
// counts instead of the clock, so that an old release can be built again.
func requireCurrentTimeZones() error {
	text, err := commandOutput("git", "log", "-1", "--format=%cI")
	if err != nil {
		return err
	}
	committed, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return fmt.Errorf("the time of the commit: %w", err)
	}
	return checkTimeZoneAge(committed)
}

func checkTimeZoneAge(committed time.Time) error {
	packaged, err := time.Parse(time.DateOnly, tzdata.Date)
	if err != nil {
		return fmt.Errorf("the date of the time zone rules: %w", err)
	}
	if committed.After(packaged.AddDate(1, 0, 0)) {
		return fmt.Errorf("the embedded time zone rules (%s, of %s) are over a year older than the commit: run make tzdata, and commit",
			tzdata.Version, tzdata.Date)
	}
	return nil
}
