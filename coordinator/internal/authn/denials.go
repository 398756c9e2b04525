package authn

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/service"
)

const (
	// maxDenialKeys is how many pairs of identity and missing rule a node counts separately.
	maxDenialKeys = 1000
	// maxRulesPerIdentity keeps a client with ever new names from hiding the denials of all other clients. Its further denials are
	// counted together, without a rule.
	maxRulesPerIdentity = 50
)

// denialCounter counts and logs the requests that lacked a permission, also in dry-run mode. Any goroutine may use it.
type denialCounter struct {
	log    *zerolog.Logger
	mu     sync.Mutex
	since  time.Time // when counting began; zero while authentication is disabled
	counts map[denialKey]*api.Refusals
	rules  map[string]int             // the number of keys in counts, by identity
	logged map[string]*denialLogState // by identity
}

// denialLogState records when a denial of an identity was last logged, and how many denials have followed.
type denialLogState struct {
	at    time.Time
	count int
}

// denialLogInterval is the minimum time between two log messages about the same identity.
const denialLogInterval = time.Minute

type denialKey struct{ identity, rule string }

func newDenialCounter(log *zerolog.Logger) *denialCounter {
	return &denialCounter{
		log: log, counts: map[denialKey]*api.Refusals{}, rules: map[string]int{}, logged: map[string]*denialLogState{},
	}
}

// reset forgets all denials. enabled says whether authentication is now enabled.
func (d *denialCounter) reset(enabled bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.counts)
	clear(d.rules)
	clear(d.logged)
	d.since = (time.Time{})
	if enabled {
		d.since = time.Now()
	}
}

// Note implements [service.Denials].
func (d *denialCounter) Note(trial bool, identity, address, rule, reason string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	key := denialKey{identity, rule}
	x := d.counts[key]
	if x == nil {
		if d.rules[identity] >= maxRulesPerIdentity {
			key.rule = ""
		}
		if d.counts[key] == nil && len(d.counts) >= maxDenialKeys {
			key = denialKey{identity: service.Others}
		}
		x = d.counts[key]
		if x == nil {
			x = &api.Refusals{Identity: key.identity, Rule: key.rule}
			d.counts[key] = x
			d.rules[key.identity]++
		}
	}
	now := time.Now()
	x.Reason, x.LastUnixMs, x.LastAddress = reason, now.UnixMilli(), address
	x.Count++
	d.logDenial(trial, key.identity, address, reason, now)
}

// logDenial logs a denial, unless a denial of the same identity was logged within denialLogInterval.
func (d *denialCounter) logDenial(trial bool, identity, address, reason string, now time.Time) {
	state := d.logged[identity]
	if state == nil {
		state = &denialLogState{}
		d.logged[identity] = state
	}
	state.count++
	if now.Sub(state.at) < denialLogInterval {
		return
	}
	d.log.Warn().Str("identity", identity).Str("client", address).Str("reason", reason).Int("count", state.count).Bool("trial", trial).
		Msg("permission denied")
	state.at, state.count = now, 0
}

// Report implements [service.Denials]. The most frequent denials come first.
func (d *denialCounter) Report() *api.ReportRefusalsResponse {
	d.mu.Lock()
	defer d.mu.Unlock()
	out := &api.ReportRefusalsResponse{}
	if !d.since.IsZero() {
		out.SinceUnixMs = d.since.UnixMilli()
	}
	for _, x := range d.counts {
		out.Refusals = append(out.Refusals, &api.Refusals{
			Identity:    x.Identity,
			Rule:        x.Rule,
			Reason:      x.Reason,
			Count:       x.Count,
			LastUnixMs:  x.LastUnixMs,
			LastAddress: x.LastAddress,
		})
	}
	slices.SortFunc(out.Refusals, func(a, b *api.Refusals) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Identity, b.Identity), cmp.Compare(a.Rule, b.Rule))
	})
	return out
}
