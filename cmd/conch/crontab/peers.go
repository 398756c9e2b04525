package crontab

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk"
)

// This file lets a publisher watch the listings of the other replicas, from which it concludes how many replicas each job needs, and
// whether its crontab is foreign to its name.

// watchPeers keeps a watch beside each key of a session.
func (p *publisher) watchPeers(s *listingSession) {
	for key, stop := range s.watches {
		if s.values[key] == "" {
			stop()
			delete(s.watches, key)
		}
	}
	for key := range s.values {
		if s.watches[key] == nil {
			ctx, stop := context.WithCancel(p.ctx)
			s.watches[key] = stop
			p.roster.running.Go(func() { p.keepWatching(ctx, s, key) })
		}
	}
}

// keepWatching repeats followListings until ctx ends. It logs no errors, because the workers report an outage or a wrong credential.
func (p *publisher) keepWatching(ctx context.Context, s *listingSession, ownKey string) {
	for {
		delay := listingRetryDelay
		if err := p.followListings(ctx, s, ownKey); isRejection(err) {
			delay = rejectedListingRetryDelay
		}
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return
		}
	}
}

var errTooManyListings = errors.New("there are too many listings")

// followListings calls reviewListings after each change of the listings that have the prefix of ownKey, until an error occurs.
func (p *publisher) followListings(ctx context.Context, s *listingSession, ownKey string) error {
	keys, listings := sdk.Prefix(strings.TrimSuffix(ownKey, p.id)), map[string]*jobrecord.Listing{}
	apply := func(kv sdk.KeyValue) {
		delete(listings, kv.Key)
		if l := jobrecord.ParseListing(kv.Value, uint64(kv.Session)); l != nil {
			listings[kv.Key] = l
		}
	}
	var revision uint64
	for page, err := range s.Connection.Client.RangePages(ctx, keys) {
		if err != nil {
			return err
		}
		for _, kv := range page.KVs {
			apply(kv)
		}
		if len(listings) > jobrecord.MaxListings {
			return errTooManyListings
		}
		if revision == 0 {
			revision = page.Revision
		}
	}
	p.reviewListings(ctx, ownKey, listings, time.Now().Add(s.clockOffset))
	for batch, err := range s.Connection.Client.Watch(ctx, keys, sdk.FromRevision(revision+1)) {
		if err != nil {
			return err
		}
		for _, e := range batch.Events {
			apply(e.KV) // A deleted key has no value.
		}
		if len(listings) > jobrecord.MaxListings {
			return errTooManyListings
		}
		p.reviewListings(ctx, ownKey, listings, time.Now().Add(s.clockOffset))
	}
	return nil
}

// reviewListings draws the replica's conclusions from the listings, which are by key.
func (p *publisher) reviewListings(ctx context.Context, ownKey string, listings map[string]*jobrecord.Listing, cluster time.Time) {
	own := listings[ownKey]
	if own == nil || !own.Stopped.IsZero() {
		return
	}
	others := slices.DeleteFunc(slices.Collect(maps.Values(listings)), func(l *jobrecord.Listing) bool { return l == own })
	p.updateNeeds(jobrecord.ListedPath(ownKey), own, others, cluster)
	if isForeign := jobrecord.IsForeign(own, others); isForeign == own.ForeignDue.IsZero() {
		select {
		case p.isForeign <- isForeign:
		case <-ctx.Done():
		}
	}
}

// noteForeign records whether the replica stands by behind a wholly different crontab.
func (p *publisher) noteForeign(isForeign bool) {
	if !isForeign {
		p.foreignDue = time.Time{}
	}
	if !isForeign || !p.foreignDue.IsZero() {
		return
	}
	p.roster.cfg.Inform("warning: no line of this crontab runs, because a wholly different crontab has the same name: " +
		"unless this one replaces it, give each its own --crontab-name")
	for _, line := range p.lines {
		if due := line.job.Schedule.Period(time.Now()).End; p.foreignDue.IsZero() || due.Before(p.foreignDue) {
			p.foreignDue = due
		}
	}
}

// updateNeeds updates the conclusions about the jobs in the replica's own listing, which are under path.
func (p *publisher) updateNeeds(path string, own *jobrecord.Listing, others []*jobrecord.Listing, cluster time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	isChanged := false
	for base := range own.Jobs {
		job := path + base
		if need := jobrecord.UpdateNeed(p.needs[job], own, others, job, cluster); need != p.needs[job] {
			p.needs[job], isChanged = need, isChanged || need != jobrecord.NeedLeftToOthers
		}
	}
	if isChanged {
		p.roster.announceListed()
	}
}

// needOf returns what the replica has concluded about a job.
func (p *publisher) needOf(job string) jobrecord.Need {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.needs[job]
}

// close ends the session's watches, and closes its connection, which deletes its keys.
func (s *listingSession) close() {
	for _, stop := range s.watches {
		stop()
	}
	s.Connection.Close()
}
