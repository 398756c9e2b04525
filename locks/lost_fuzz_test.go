package locks

import (
	"bytes"
	"testing"
)

func FuzzReadLostGrant(f *testing.F) {
	seed := &LostGrant{Items: []Item{{Name: "a"}, {Name: "b", Mode: Shared}}, Delay: 5}
	seed.HolderSession = HolderSession{Session: 1, Owner: "me"}
	f.Add(seed.Append(nil))
	f.Fuzz(func(t *testing.T, row []byte) {
		g, err := ReadLostGrant(1, row)
		if err != nil {
			return
		}
		written := g.Append(nil)
		if again, err := ReadLostGrant(1, written); err != nil || !bytes.Equal(again.Append(nil), written) {
			t.Fatalf("the row %x is read again as %+v, error %v, want %+v", written, again, err, g)
		}
	})
}
