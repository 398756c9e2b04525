package authn

import (
	"sync"
	"time"

	"github.com/conch-lock/conch/coordinator/internal/eventloop"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/service"
)

// UsageFlushInterval is how often the uses of access tokens are written to the replicated state.
const UsageFlushInterval = time.Second

// usageRecorder records in the replicated state in which hour each access token was last used, and from which address. Each
// token costs one write an hour, and all tokens together cost at most one command a second.
type usageRecorder struct {
	loop             *eventloop.Loop
	lastRecordedHour int64 // the last hour in which the tokens of the open streams were noted
	lastFlush        time.Duration
	writing          bool // a command is in flight

	mu      sync.Mutex
	pending map[string]string // client address by token ID, for uses that may not be recorded yet
}

// recordUse remembers that a caller has used its access token, if it has one. Any goroutine may call it.
func (u *usageRecorder) recordUse(c service.Caller, s *service.AuthInfo) {
	if s.Credential == "" {
		return
	}
	u.add(machine.UsedToken{ID: s.Credential, Address: c.Host()})
}

func (u *usageRecorder) add(x machine.UsedToken) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if _, known := u.pending[x.ID]; !known {
		u.pending[x.ID] = x.Address
	}
}

// flush proposes the pending uses. A stream that stays open counts as one use in each hour.
func (u *usageRecorder) flush() {
	if u.loop.Now()-u.lastFlush < UsageFlushInterval {
		return
	}
	u.lastFlush = u.loop.Now()
	m := u.loop.Cell.Machine()
	if hour := machine.HourOf(u.loop.Cell.WallMillis()); hour != u.lastRecordedHour {
		u.lastRecordedHour = hour
		u.loop.Service.Callers(func(c service.Caller) { u.recordUse(c, c.Authenticate(m.PermissionTable(), int64(m.Now()))) })
	}
	if u.writing {
		return
	}
	op := &machine.Used{}
	u.mu.Lock()
	for id, address := range u.pending {
		if len(op.Tokens) == machine.MaxUsed {
			break
		}
		delete(u.pending, id)
		if m.LastUse(id).Millis != u.lastRecordedHour {
			op.Tokens = append(op.Tokens, machine.UsedToken{ID: id, Address: address})
		}
	}
	u.mu.Unlock()
	if len(op.Tokens) == 0 {
		return
	}
	u.writing = true
	u.loop.Cell.Submit(u.loop.Now(), op, func(_ machine.Reply, err error) {
		u.writing = false
		if err == nil {
			return
		}
		for _, x := range op.Tokens { // the next flush tries again
			u.add(x)
		}
	})
}
