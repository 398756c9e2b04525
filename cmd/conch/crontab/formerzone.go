package crontab

import (
	"context"
	"errors"
	"fmt"

	"github.com/conch-lock/conch/internal/jobrecord"
)

// errZoneMoved starts the error of checkZones.
var errZoneMoved = errors.New("a job would move to another time")

// checkZones returns an error if a record says that its line is scheduled in the zone of a TZ line. A record with the hashes of its line
// was declared in that zone by CRON_TZ, so its move is an edit.
func checkZones(ctx context.Context, store Store, jobs []Job) error {
	return forEach(jobs, func(job Job) error {
		if job.FormerZone == "" {
			return nil
		}
		found, err := store.Read(ctx, job.Name)
		summary, _ := jobrecord.Summarize(found.Record)
		if summary.Zone != job.FormerZone || jobrecord.LineOf(&found.Record) != (jobrecord.Line{}) {
			return ignoreInvalid(found, err)
		}
		return fmt.Errorf("%w: %s is scheduled in %s, but TZ reaches only the command: "+
			"write CRON_TZ=%[3]s above the line to keep its time, or CRON_TZ=%[4]s to follow this machine",
			errZoneMoved, job.Position(), job.FormerZone, job.Schedule.Zone)
	})
}
