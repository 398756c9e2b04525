package crontab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/conch-lock/conch/internal/jobrecord"
)

// errZoneMoved starts the error of checkZones.
var errZoneMoved = errors.New("a job would move to another time")

// checkZones returns an error if a record says that a line is scheduled in the zone of its TZ variable. The record may have another name,
// because the line may have been edited too. If the record's hashes name that zone, it came from CRON_TZ, so the move is an edit.
func checkZones(ctx context.Context, store Store, jobs []Job) error {
	byName, byFormerZone := map[string]*Job{}, map[string]*Job{}
	for i := range jobs {
		byName[jobs[i].Name] = &jobs[i]
		if zone := jobs[i].FormerZone; zone != "" {
			byFormerZone[zone] = &jobs[i]
		}
	}
	if len(byFormerZone) == 0 {
		return nil
	}
	revisions, _, err := store.ListJobs(ctx, jobs[0].Crontab)
	if err != nil {
		return err
	}
	return forEach(slices.Sorted(maps.Keys(revisions)), func(name string) error {
		found, err := store.Read(ctx, name)
		summary, _ := jobrecord.Summarize(found.Record)
		job := cmp.Or(byName[name], byFormerZone[summary.Zone])
		isFromTZ := jobrecord.IsInCrontab(&found.Record) && jobrecord.LineOf(&found.Record).Zone != summary.Zone
		if job == nil || job.FormerZone != summary.Zone || !isFromTZ {
			return ignoreInvalid(found, err)
		}
		return fmt.Errorf("%w: %s is scheduled in %s, but TZ reaches only the command: "+
			"write CRON_TZ=%[3]s above the line to keep its time, or CRON_TZ=%[4]s to follow this machine",
			errZoneMoved, job.Position(), job.FormerZone, job.Schedule.Zone)
	})
}
