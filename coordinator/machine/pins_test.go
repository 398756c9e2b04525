package machine

import (
	"bytes"
	"testing"

	"github.com/conch-lock/conch/sessions"
	"github.com/conch-lock/conch/testkit/cost"
)

func TestRestoredSessionsElectionsAndResizesPinNoBlockOfTheStore(t *testing.T) {
	m, restored := New(Limits{}), New(Limits{})
	defer m.Close()
	defer restored.Close()
	for _, op := range []Op{
		&OpenSession{Nonce: sessions.Nonce{1}, TTL: 10_000, Labels: sessions.Labels{{Key: "host", Value: "worker"}}},
		&Campaign{Session: 1, Sequence: 1, Name: "election"},
		&Resize{Name: "semaphore", Capacity: 3, Reason: "more workers"},
	} {
		if p := applyAt(t, m, year2027, op); p.Code != OK {
			t.Fatalf("%T was rejected: %s", op, p.Message)
		}
	}
	index, term := m.Applied()
	if err := restored.Restore(bytes.NewReader(snapshotOf(m)), index, term); err != nil {
		t.Fatal(err)
	}
	cost.NoSharedStrings(t, restored, restored.Store())
}
