package jobs

import (
	"context"
	"errors"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/internal/pagetimer"
	"github.com/conch-lock/conch/sdk"
)

// loadReplicas sets the replicas of jobs that have the same [jobrecord.ListingPrefix]. The replicas stay unknown if the client may not read
// their keys, or if there are too many keys.
func loadReplicas(ctx context.Context, c *sdk.Client, jobs ...*report.Job) error {
	var listings []*jobrecord.Listing
	keys := 0
	for page, err := range pagetimer.EachPage(ctx, c.RangePages(ctx, sdk.Prefix(jobrecord.ListingPrefix(jobs[0].Name)))) {
		keys += len(page.KVs)
		if errors.Is(err, sdk.ErrPermissionDenied) || keys > jobrecord.MaxListings {
			return nil
		}
		if err != nil {
			return err
		}
		for _, kv := range page.KVs {
			if l := jobrecord.ParseListing(kv.Value, uint64(kv.Session)); l != nil {
				listings = append(listings, l)
			}
		}
	}
	for _, j := range jobs {
		replicas, coverage := jobrecord.FindReplicas(listings, &j.Record, j.Name, j.Now)
		j.Replicas, j.Coverage = append([]jobrecord.Replica{}, replicas...), coverage
	}
	return nil
}

// groupListedJobs groups the jobs that have had a listed replica by their [jobrecord.ListingPrefix].
func groupListedJobs(jobs []report.Job) map[string][]*report.Job {
	groups := map[string][]*report.Job{}
	for i := range jobs {
		if j := &jobs[i]; jobrecord.WasListed(&j.Record) || jobrecord.IsInCrontab(&j.Record) {
			prefix := jobrecord.ListingPrefix(j.Name)
			groups[prefix] = append(groups[prefix], j)
		}
	}
	return groups
}
