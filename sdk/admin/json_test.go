package admin

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
)

// TestTenureAndSessionJSONMatchesGoldenText pins the JSON output that scripts rely on: the field names, lists and maps that are never
// null, and null for an unset time.
func TestTenureAndSessionJSONMatchesGoldenText(t *testing.T) {
	at := time.UnixMilli(1_700_000_000_000).UTC()
	tenure := tenureOf(&api.LockTenure{Name: "job", Token: 7, FromRevision: 2, FromUnixMs: at.UnixMilli()})
	tenure.FromTime = at
	over := tenureOf(&api.LockTenure{Name: "job", ToRevision: 3, ToUnixMs: at.UnixMilli(), Ended: api.EndReason_END_BROKEN})
	over.FromTime, *over.ToTime = at, at
	for _, tc := range []struct {
		value any
		want  string
	}{
		{tenure, `{"name":"job","token":7,"session":0,"labels":{},"from_revision":2,"to_revision":0,"from_time":"2023-11-14T22:13:20Z","to_time":null,"ended":null}`},
		{over, `{"name":"job","token":0,"session":0,"labels":{},"from_revision":0,"to_revision":3,"from_time":"2023-11-14T22:13:20Z","to_time":"2023-11-14T22:13:20Z","ended":"broken"}`},
		{sessionInfoOf(&api.SessionInfo{Id: 3, TtlMs: 10000, RemainingMs: 9000, Keys: [][]byte{[]byte("k")}}),
			`{"id":3,"ttl_ms":10000,"remaining_ms":9000,"labels":{},"locks":[],"lock_count":0,"elections":[],"election_count":0,"keys":["k"],"key_count":1,"created_revision":0}`},
	} {
		got, err := json.Marshal(tc.value)
		if err != nil || string(got) != tc.want {
			t.Errorf("the JSON of %T differs (error %v):\ngot  %s\nwant %s", tc.value, err, got, tc.want)
		}
	}
}
