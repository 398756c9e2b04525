package jobindex

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/jobrecord"
)

// listingIdleTime is how long a parsed listing is kept after its last use.
const listingIdleTime = 5 * time.Minute

// listingCache holds the parsed keys of the replicas of conch cron. It is safe for concurrent use.
type listingCache struct {
	mu     sync.Mutex
	byKey  map[string]*cachedListing
	pruned time.Time
}

// cachedListing is one revision of a replica's key.
type cachedListing struct {
	modRevision uint64
	listing     *jobrecord.Listing // nil if no replica has written the key
	used        time.Time
}

// parse returns the listings in the given keys. ok is false if a key has changed, and the deadline has passed.
func (c *listingCache) parse(keys []store.Record, deadline time.Time) (listings []*jobrecord.Listing, ok bool) {
	for _, key := range keys {
		listing, isCached := c.get(key)
		if !isCached && time.Now().After(deadline) {
			return nil, false
		}
		if !isCached {
			listing = jobrecord.ParseListing([]byte(key.Value), key.Session)
			c.put(key, listing)
		}
		if listing != nil {
			listings = append(listings, listing)
		}
	}
	return listings, true
}

func (c *listingCache) get(key store.Record) (listing *jobrecord.Listing, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	cached := c.byKey[key.Key]
	if cached == nil || cached.modRevision != key.Mod {
		return nil, false
	}
	cached.used = time.Now()
	return cached.listing, true
}

// put also removes the idle listings, so that the cache does not grow with each restart of a replica.
func (c *listingCache) put(key store.Record, listing *jobrecord.Listing) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if now.Sub(c.pruned) > listingIdleTime {
		c.pruned = now
		maps.DeleteFunc(c.byKey, func(_ string, l *cachedListing) bool { return now.Sub(l.used) > listingIdleTime })
	}
	c.byKey[strings.Clone(key.Key)] = &cachedListing{key.Mod, listing, now}
}

// readListings returns the listings under each prefix. It leaves out a prefix that has too many keys, or for which the time to parse has
// run out. ok is false if the event loop does not respond.
func (x *Index) readListings(ctx context.Context, prefixes []string, parseTime time.Duration) (_ map[string][]*jobrecord.Listing, ok bool) {
	keys := make([][]store.Record, 0, len(prefixes))
	for len(keys) < len(prefixes) {
		var step [][]store.Record
		remaining := prefixes[len(keys):]
		if !x.runStep(ctx, func() { step = x.getListingKeys(remaining) }) {
			return nil, false
		}
		keys = append(keys, step...)
	}
	byPrefix, deadline := map[string][]*jobrecord.Listing{}, time.Now().Add(parseTime)
	for i, prefix := range prefixes {
		if len(keys[i]) > jobrecord.MaxListings {
			continue
		}
		if listings, ok := x.listings.parse(keys[i], deadline); ok {
			byPrefix[prefix] = listings
		}
	}
	return byPrefix, true
}

// getListingKeys returns the keys under as many of the first prefixes as fit into one step. It runs on the event loop.
func (x *Index) getListingKeys(prefixes []string) (keys [][]store.Record) {
	for visited := 0; visited < keysPerStep && len(keys) < len(prefixes); {
		var found []store.Record
		prefix := prefixes[len(keys)]
		query := store.Query{Space: store.Keys, Key: prefix, End: store.PrefixEnd(prefix)}
		x.cfg.Machine().Store().Visit(query, func(rec store.Record) bool {
			found = append(found, rec)
			return len(found) <= jobrecord.MaxListings
		})
		keys, visited = append(keys, found), visited+1+len(found)
	}
	return keys
}

// addCoverage gives a summary with its coverage to each job that has had a listed replica. entries has the entry of each job. addCoverage
// returns false if the event loop does not respond.
func (x *Index) addCoverage(ctx context.Context, s *Snapshot, entries []*entry, parseTime time.Duration) bool {
	prefixOf := map[int]string{} // by the index of the job
	for i, j := range s.Jobs {
		if j.Summary != nil && (jobrecord.WasListed(&j.Record) || jobrecord.IsInCrontab(&j.Record)) {
			prefixOf[i] = jobrecord.ListingPrefix(j.Name)
		}
	}
	listings, ok := x.readListings(ctx, slices.Compact(slices.Sorted(maps.Values(prefixOf))), parseTime)
	for i, prefix := range prefixOf {
		if found, isKnown := listings[prefix]; isKnown {
			j := &s.Jobs[i]
			_, coverage := jobrecord.FindReplicas(found, &j.Record, j.Name, s.Now)
			j.Summary = entries[i].summaryWith(coverage)
		}
	}
	return ok
}

// summaryWith returns the entry's summary with a coverage. The pointer changes only if the coverage does, so readers can cache by it.
func (e *entry) summaryWith(coverage jobrecord.Coverage) *jobrecord.Summary {
	for _, s := range []*jobrecord.Summary{e.parsed.Load().summary, e.withCoverage.Load()} {
		if s != nil && s.Coverage == coverage {
			return s
		}
	}
	s := *e.parsed.Load().summary
	s.Coverage = coverage
	e.withCoverage.Store(&s)
	return &s
}

// ReadReplicas returns the live replicas of a job. ok is false if they are unknown.
func (x *Index) ReadReplicas(ctx context.Context, j Job, now time.Time, parseTime time.Duration) (_ []jobrecord.Replica, ok bool) {
	prefix := jobrecord.ListingPrefix(j.Name)
	byPrefix, _ := x.readListings(ctx, []string{prefix}, parseTime)
	listings, ok := byPrefix[prefix]
	summary := cmp.Or(j.Summary, &jobrecord.Summary{})
	replicas, _ := jobrecord.FindReplicas(listings, &summary.Record, j.Name, now)
	return replicas, ok
}
