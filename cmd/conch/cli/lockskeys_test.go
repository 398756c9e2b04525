package cli

import (
	"context"
	"reflect"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

// queueCell has the keys of one queue, and another key of a session.
type queueCell struct{ fakeCell }

func (q *queueCell) Range(_ context.Context, keys sdk.KeyRange, _ ...sdk.RangeOption) (sdk.RangeResult, error) {
	if keys == sdk.Prefix("zk/jobs//") {
		return sdk.RangeResult{More: true, KVs: []sdk.KeyValue{{Key: "zk/jobs//"}, {Key: "zk/jobs//a-0000000005", Session: 32}}}, nil
	}
	if keys.Key == "zk/jobs//a-0000000005\x00" {
		return sdk.RangeResult{KVs: []sdk.KeyValue{{Key: "zk/jobs//b-0000000004", Session: 31, CreateRevision: 9, Value: []byte("node\nhost")}}}, nil
	}
	if keys != sdk.Prefix("jobs/a/") {
		return sdk.RangeResult{}, nil // it ended meanwhile
	}
	return sdk.RangeResult{Count: 2, KVs: []sdk.KeyValue{{Key: "jobs/a/1f", Session: 31, CreateRevision: 7}}}, nil
}

func TestKeyLocks(t *testing.T) {
	c := &queueCell{fakeCell{sessions: []sdk.SessionInfo{
		{ID: 31, Keys: []string{"jobs/a/1f", "jobs/gone/1f", "registered/31"}}, {ID: 32, Keys: []string{"jobs/a/20", "other/20", "zk/jobs//a-0000000005"}},
	}}}
	got, err := keyLocks(t.Context(), c, "jobs/")
	want := []report.KeyLock{{Name: "jobs/a", Session: 31, Revision: 7, Waiting: 1}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %v, want %+v", got, err, want)
	}
	got, err = keyLocks(t.Context(), c, "zk/")
	want = []report.KeyLock{{Name: "zk/jobs/", Session: 31, Revision: 9, Value: "host", Waiting: 1}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %v, want %+v", got, err, want)
	}
}
