package sdk

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
)

// TestLockAndErrorJSONMatchesGoldenText pins the JSON output that scripts rely on: the field names, lists and maps that are never
// null, and null for an unset time.
func TestLockAndErrorJSONMatchesGoldenText(t *testing.T) {
	at := time.UnixMilli(1_700_000_000_000).UTC()
	info := lockInfoOf(&api.LockInfo{Name: "job", Mode: api.Mode_SHARED, Token: 7, Revision: 9, DelayedMs: 1000,
		Holders: []*api.LockHolder{{Session: 3, Token: 7, SinceUnixMs: at.UnixMilli()}},
		Waiters: []*api.LockWaiter{{Session: 4, Position: 1, SinceUnixMs: at.UnixMilli()}},
	}, at)
	info.Holders[0].Since, info.Waiters[0].Since = at, at
	for _, tc := range []struct {
		value any
		want  string
	}{
		{info, `{"name":"job","mode":"shared","token":7,"holders":[{"session":3,"token":7,"since":"2023-11-14T22:13:20Z","labels":{},"permits":0}],` +
			`"waiters":[{"session":4,"position":1,"since":"2023-11-14T22:13:20Z","deadline":null,"labels":{}}],"waiter_count":1,"capacity":0,` +
			`"delayed_until":"2023-11-14T22:13:21Z","revision":9}`},
		{lockInfoOf(nil, at), `{"name":"","mode":"exclusive","token":0,"holders":[],"waiters":[],"waiter_count":0,"capacity":0,"delayed_until":null,"revision":0}`},
		{errorFromWire("lock", "job", &api.Error{Code: api.Code_HELD, Message: "held", Definite: true, Holder: 3, Token: 7, Position: 2}),
			`{"code":"HELD","message":"held","definite":true,"holder":3,"token":7,"position":2}`},
	} {
		got, err := json.Marshal(tc.value)
		if err != nil || string(got) != tc.want {
			t.Errorf("the JSON of %T differs (error %v):\ngot  %s\nwant %s", tc.value, err, got, tc.want)
		}
	}
}
