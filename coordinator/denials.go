package coordinator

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
	// maxRefusals is how many kinds of refusals a node counts apart.
	maxRefusals = 1000
)

// denials counts the requests that lacked a right, or would have in trial mode. Any goroutine may
// use it.
type denials struct {
	log   *zerolog.Logger
	mu    sync.Mutex
	since time.Time // zero while rights are off
	byWho map[refusalKey]*api.Refusals
	lines map[string]*refusalLine // by identity
}

// refusalLine is when the log had the last line about an identity, and how many of its requests were
// refused since.
type refusalLine struct {
	at    time.Time
	count int
}

// refusalPause is how long the log has no other line about the same identity.
const refusalPause = time.Minute

type refusalKey struct{ identity, rule string }

func newDenials(log *zerolog.Logger) *denials {
	return &denials{log: log, byWho: map[refusalKey]*api.Refusals{}, lines: map[string]*refusalLine{}}
}

// begin forgets all refusals; judging says whether there will be new ones.
func (r *denials) begin(judging bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.byWho)
	clear(r.lines)
	if r.since = (time.Time{}); judging {
		r.since = time.Now()
	}
}

// Note implements [service.Denials].
func (r *denials) Note(trial bool, identity, address, rule, reason string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	key := refusalKey{identity, rule}
	x := r.byWho[key]
	if x == nil {
		if len(r.byWho) >= maxRefusals {
			key = refusalKey{identity: service.Others}
		}
		if x = r.byWho[key]; x == nil {
			x = &api.Refusals{Identity: key.identity, Rule: key.rule}
			r.byWho[key] = x
		}
	}
	now := time.Now()
	x.Reason, x.LastUnixMs, x.LastAddress = reason, now.UnixMilli(), address
	x.Count++
	r.tell(trial, key.identity, address, reason, now)
}

// tell writes a line to the log, unless there was one about the identity lately.
func (r *denials) tell(trial bool, identity, address, reason string, now time.Time) {
	line := r.lines[identity]
	if line == nil {
		line = &refusalLine{}
		r.lines[identity] = line
	}
	if line.count++; now.Sub(line.at) < refusalPause {
		return
	}
	r.log.Warn().Str("identity", identity).Str("client", address).Str("reason", reason).Int("count", line.count).Bool("trial", trial).Msg("permission denied")
	line.at, line.count = now, 0
}

// Report implements [service.Denials]. The most frequent come first.
func (r *denials) Report() *api.ReportRefusalsResponse {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := &api.ReportRefusalsResponse{}
	if !r.since.IsZero() {
		out.SinceUnixMs = r.since.UnixMilli()
	}
	for _, x := range r.byWho {
		out.Refusals = append(out.Refusals, &api.Refusals{Identity: x.Identity, Rule: x.Rule, Reason: x.Reason, Count: x.Count, LastUnixMs: x.LastUnixMs, LastAddress: x.LastAddress})
	}
	slices.SortFunc(out.Refusals, func(a, b *api.Refusals) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Identity, b.Identity), cmp.Compare(a.Rule, b.Rule))
	})
	return out
}
