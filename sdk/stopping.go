package sdk

import (
	"cmp"
	"fmt"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk/internal/convert"
)

// StoppingHolder is a holder or leader that has lost its grant without releasing it. Its fencing token is invalid, but it keeps its
// place until it confirms that its work has stopped, or until its deadline and lock delay have passed.
type StoppingHolder struct {
	// Name is the lock or election. For a request with several locks, it is the first one.
	Name     string            `json:"name"`
	Session  SessionID         `json:"session"`
	Token    Token             `json:"token"`
	Labels   map[string]string `json:"labels"`
	Identity string            `json:"identity,omitempty"` // see [Holder]
	Mode     Mode              `json:"mode"`
	Permits  int               `json:"permits"`
	// RemainingMillis is the time until the place is freed without a confirmation. DeadlineMillis is the part of that time that
	// a forced break would skip; the rest is the lock delay.
	RemainingMillis int64 `json:"remaining_ms"`
	DeadlineMillis  int64 `json:"deadline_ms"`
	// LastHeardMillis is the time since the holder's last keep-alive before the loss.
	LastHeardMillis int64 `json:"last_heard_ms"`
	// DisconnectedMillis is as in [Holder].
	DisconnectedMillis int64 `json:"disconnected_ms,omitempty"`
}

// String says who is stopping, and for how long at most.
func (s StoppingHolder) String() string {
	who := cmp.Or(s.Labels["host"], "session "+s.Session.String())
	remaining := time.Duration(s.RemainingMillis) * time.Millisecond
	lastHeard := time.Duration(s.LastHeardMillis) * time.Millisecond
	return fmt.Sprintf("%s is stopping, and keeps its place until it confirms its stop, or for %v (last heard %v ago)",
		who, (remaining + time.Second - 1).Truncate(time.Second), lastHeard.Truncate(time.Second))
}

// stoppingHolderOf converts the wire form, and returns nil for nil.
func stoppingHolderOf(s *api.StoppingHolder) *StoppingHolder {
	if s == nil {
		return nil
	}
	return &StoppingHolder{
		Name:               s.GetName(),
		Session:            SessionID(s.GetSession()),
		Token:              Token(s.GetToken()),
		Labels:             convert.Labels(s.GetLabels()),
		Identity:           s.GetIdentity(),
		Mode:               modeOf(s.GetMode()),
		Permits:            int(s.GetPermits()),
		RemainingMillis:    int64(s.GetRemainingMs()),
		DeadlineMillis:     int64(s.GetDeadlineMs()),
		LastHeardMillis:    int64(s.GetLastHeardMs()),
		DisconnectedMillis: int64(s.GetDisconnectedMs()),
	}
}
