//go:build linux && !portable_supervisor

package supervisor

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/sdk"
)

const someNonce = "000102030405060708090a0b0c0d0e0f"

func TestBookListsOnlySessionsWithWholeLines(t *testing.T) {
	for text, want := range map[string][]sdk.SessionID{
		"+1 N\n+2 N\n":          {1, 2},
		"+1 N\n+2 N\n-1\n-7\n":  {2},
		"+1 N\n+1 N\n-1\n":      nil,
		"+1 0001+2 N\n+3 N\n":   {3},
		"+1 N\n-1+2 N\n\n+4 N":  {1},
		"+1 N00\n+ N\n+-1 N\n":  nil,
		"+1 N\n+12 N\n-1-12\n-": {1, 12},
	} {
		b, p := newSessionRegistry(), &page{nonces: map[sdk.SessionID]nonce{}}
		for line := range strings.Lines(strings.ReplaceAll(text, "N", someNonce)) {
			b.record(p, []byte(line))
		}
		var got []sdk.SessionID
		for _, d := range b.list(maxSessions) {
			got = append(got, d.Session)
			if fmt.Sprintf("%x", d.Nonce) != someNonce || !b.has(d) {
				t.Errorf("%q: session %d has the nonce %x, want %s and a listed session", text, d.Session, d.Nonce, someNonce)
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, want) || b.count != len(want) {
			t.Errorf("%q: the book lists %v and counts %d, want %v", text, got, b.count, want)
		}
		b.remove(p)
		if len(b.list(maxSessions)) > 0 || b.count != 0 {
			t.Errorf("%q: the book counts %d sessions after their page was removed, want 0", text, b.count)
		}
	}
}

func FuzzParseLine(f *testing.F) {
	f.Add("+1 " + someNonce + "\n")
	f.Add("-18446744073709551615\n")
	f.Fuzz(func(t *testing.T, line string) {
		_, n, isOpen, ok := parseLine([]byte(line))
		if ok && isOpen && !strings.HasSuffix(strings.ToLower(line), fmt.Sprintf(" %x\n", n)) {
			t.Errorf("parseLine(%q) returned the nonce %x", line, n)
		}
	})
}
