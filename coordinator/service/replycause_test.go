package service

import (
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
)

func TestOnlyFullResponseCacheGivesLimitItsCause(t *testing.T) {
	for full, want := range map[bool]api.Cause{true: api.Cause_RESPONSE_CACHE_FULL, false: api.Cause_CAUSE_UNSPECIFIED} {
		if got := replyError(nil, &machine.Reply{Code: machine.LimitReached, CacheFull: full}).GetCause(); got != want {
			t.Errorf("with CacheFull = %t, the error has the cause %v, want %v", full, got, want)
		}
	}
}
