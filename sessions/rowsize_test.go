package sessions

import (
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// TestReportedRowSizeMatchesEncodedSize protects the size of the state, which must not change when a node restores a snapshot.
func TestReportedRowSizeMatchesEncodedSize(t *testing.T) {
	number := rapid.Uint64()
	text := rapid.Map(rapid.SampledFrom([]int{0, 1, 127, 128, 16383, 16384}), func(n int) string { return strings.Repeat("x", n) })
	label := rapid.Custom(func(rt *rapid.T) Label { return Label{text.Draw(rt, "key"), text.Draw(rt, "value")} })
	replies := rapid.SliceOfN(rapid.Custom(func(rt *rapid.T) reply {
		return reply{Sequence(number.Draw(rt, "sequence")), []byte(text.Draw(rt, "reply"))}
	}), 0, 200)
	rapid.Check(t, func(rt *rapid.T) {
		s := Session{
			TTL:      Duration(rapid.Int64().Draw(rt, "ttl")),
			Labels:   rapid.SliceOfN(label, 0, MaxLabels).Draw(rt, "labels"),
			Created:  number.Draw(rt, "created"),
			Deadline: Time(rapid.Int64().Draw(rt, "deadline")),
			owner:    rapid.Ptr(text, true).Draw(rt, "owner"),
			detached: rapid.Bool().Draw(rt, "detached"),
		}
		if rapid.Bool().Draw(rt, "has replies") {
			s.replies = &replyCache{
				acked:   Sequence(number.Draw(rt, "acked")),
				unacked: replies.Draw(rt, "unacked"),
				late:    replies.Draw(rt, "late"),
			}
		}
		if got, want := s.RowBytes(), len(s.Append(nil)); got != want {
			rt.Fatalf("RowBytes = %d, want %d, the size of the encoded session", got, want)
		}
	})
}
