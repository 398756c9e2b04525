package sessions

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/conch-lock/conch/internal/record"
	"pgregory.net/rapid"
)

// TestResponsesStoredForRetriesMatchModelAcrossRestarts checks that a table stores the same responses as a plain map, minus the
// acknowledged responses, also across restarts.
func TestResponsesStoredForRetriesMatchModelAcrossRestarts(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		table := NewTable(10)
		s, err := table.Open(Nonce{1}, Second, nil, 0, 1)
		if err != nil {
			rt.Fatal(err)
		}
		done := map[Sequence]string{} // completed requests, which must never take effect again
		var acked Sequence
		for range rapid.IntRange(1, 200).Draw(rt, "steps") {
			q := Sequence(rapid.IntRange(1, 40).Draw(rt, "sequence"))
			a := Sequence(0)
			if rapid.IntRange(0, 3).Draw(rt, "acks") == 0 {
				a = Sequence(rapid.IntRange(0, 30).Draw(rt, "acked"))
			}
			acked = max(acked, min(a, q-1))
			data, err := table.Begin(1, q, a, false)
			was, over := done[q]
			switch {
			case q > acked && over && string(data) != was:
				rt.Fatalf("Begin of the completed sequence %d returned the reply %q, error %v, want the stored reply %q", q, data, err, was)
			case q > acked && !over && (data != nil || err != nil):
				rt.Fatalf("Begin of the new sequence %d returned the reply %q, error %v, want no reply and no error", q, data, err)
			case q <= acked && !errors.Is(err, ErrTooOld) && string(data) != was:
				rt.Fatalf("Begin of sequence %d (acknowledged up to %d) returned the reply %q, error %v, want ErrTooOld or the reply %q",
					q, acked, data, err, was)
			}
			if data == nil && err == nil {
				reply := fmt.Sprint("reply ", q)
				if rapid.Bool().Draw(rt, "late") {
					table.CacheLateReply(1, q, []byte(reply))
				} else {
					table.CacheReply(1, q, []byte(reply))
				}
				done[q] = reply
			}
			if err := table.Check(); err != nil {
				rt.Fatal(err)
			}
			if rapid.IntRange(0, 9).Draw(rt, "restart") == 0 {
				fresh := NewTable(10)
				fresh.RestoreLast(table.LastID(), table.LastOpenedID())
				if err := fresh.Restore(1, table.Get(1).Append(nil)); err != nil {
					rt.Fatal(err)
				}
				if !slices.Equal(fresh.Get(1).Append(nil), table.Get(1).Append(nil)) {
					rt.Fatal("the restored session encodes to a different row than the original")
				}
				table = fresh
			}
		}
		_ = s
	})
}

// TestSessionsExpireInOrderOfDeadlineAndID checks that sessions expire in the order of their deadlines and IDs.
func TestSessionsExpireInOrderOfDeadlineAndID(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		table := NewTable(1000)
		type one struct {
			id       ID
			ttl      Duration
			deadline Time
		}
		var model []one
		now := Time(0)
		for i := range rapid.IntRange(1, 150).Draw(rt, "steps") {
			now += Time(rapid.IntRange(0, 3).Draw(rt, "time"))
			switch rapid.IntRange(0, 4).Draw(rt, "step") {
			case 0, 1:
				ttl := Duration(rapid.IntRange(1, 30).Draw(rt, "ttl"))
				s, err := table.Open(Nonce{1, byte(i), byte(i >> 8)}, ttl, nil, now, 1)
				if err != nil {
					rt.Fatal(err)
				}
				model = append(model, one{s.ID, ttl, now + ttl})
			case 2:
				if len(model) > 0 {
					m := &model[rapid.IntRange(0, len(model)-1).Draw(rt, "which")]
					m.deadline = max(m.deadline, now+m.ttl)
					table.RecordKeepAlive(m.id, now)
				}
			case 3:
				if len(model) > 0 {
					i := rapid.IntRange(0, len(model)-1).Draw(rt, "which")
					table.End(model[i].id)
					model = slices.Delete(model, i, i+1)
				}
			case 4:
				for s := table.NextToExpire(); s != nil && s.Deadline <= now; s = table.NextToExpire() {
					table.End(s.ID)
					model = slices.DeleteFunc(model, func(m one) bool { return m.id == s.ID })
				}
			}
			var first one
			for _, m := range model {
				if first.id == 0 || m.deadline < first.deadline || (m.deadline == first.deadline && m.id < first.id) {
					first = m
				}
			}
			s := table.NextToExpire()
			if (s == nil) != (first.id == 0) {
				rt.Fatalf("NextToExpire = %+v, but the model expects session %d (0 means none)", s, first.id)
			}
			if s != nil {
				if s.ID != first.id || s.Deadline != first.deadline {
					rt.Fatalf("NextToExpire = session %d with deadline %d, want session %d with deadline %d as in the model",
						s.ID, s.Deadline, first.id, first.deadline)
				}
			}
			if err := table.Check(); err != nil {
				rt.Fatal(err)
			}
		}
	})
}

// TestLabelsRoundTripThroughEncoding checks that labels within the limits survive encoding and decoding.
func TestLabelsRoundTripThroughEncoding(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		m := rapid.MapOfN(rapid.StringN(0, 20, 70), rapid.StringN(0, 80, 300), 0, 20).Draw(rt, "labels")
		l := LabelsOf(m)
		if l.Check() != nil {
			return
		}
		r := record.NewReader(l.Append(nil))
		if got := ReadLabels(r); !slices.Equal(got, l) {
			rt.Fatalf("the labels %v were decoded as %v, want the same labels", l, got)
		}
		if err := r.Done(); err != nil {
			rt.Fatalf("after decoding the labels %v, Done returned the error %v, want no error", l, err)
		}
	})
}
