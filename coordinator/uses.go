package coordinator

import (
	"sync"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/service"
)

// usesEvery is how often what was gathered is written.
const usesEvery = time.Second

// uses notes in the state in which hour access tokens are used, and from where. Each token costs a row an
// hour, and all together a command a second at most.
type uses struct {
	*loop
	hour    int64 // in which the tokens of the open streams were gathered last
	swept   time.Duration
	writing bool

	mu       sync.Mutex
	gathered map[string]string // addresses by the ids of tokens, which the state may not know yet
}

// gather notes what a caller shows, which any goroutine may do.
func (u *uses) gather(c service.Caller, s *service.Standing) {
	if s.Credential == "" {
		return
	}
	u.add(machine.UsedToken{ID: s.Credential, Address: c.Host()})
}

func (u *uses) add(x machine.UsedToken) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if _, known := u.gathered[x.ID]; !known {
		u.gathered[x.ID] = x.Address
	}
}

// sweep writes what was gathered. A stream that stays open is a use in each hour.
func (u *uses) sweep() {
	if u.now()-u.swept < usesEvery {
		return
	}
	u.swept = u.now()
	m := u.Machine()
	if hour := machine.HourOf(u.WallMillis()); hour != u.hour {
		u.hour = hour
		u.service.Callers(func(c service.Caller) { u.gather(c, c.Under(m.Rights(), int64(m.Now()))) })
	}
	if u.writing {
		return
	}
	op := &machine.Used{}
	u.mu.Lock()
	for id, address := range u.gathered {
		if len(op.Tokens) == machine.MaxUsed {
			break
		}
		delete(u.gathered, id)
		if m.LastUse(id).Millis != u.hour {
			op.Tokens = append(op.Tokens, machine.UsedToken{ID: id, Address: address})
		}
	}
	u.mu.Unlock()
	if len(op.Tokens) == 0 {
		return
	}
	u.writing = true
	u.Submit(u.now(), op, func(_ machine.Reply, err error) {
		u.writing = false
		if err == nil {
			return
		}
		for _, x := range op.Tokens { // the next sweep tries again
			u.add(x)
		}
	})
}
