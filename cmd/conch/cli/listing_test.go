package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/testkit/memcell"
)

// TestSlowListingShowsProgressAndTimesOutPerPage checks that a listing may take longer than --timeout, which limits the wait
// for each page. A terminal shows the progress, which is erased afterwards.
func TestSlowListingShowsProgressAndTimesOutPerPage(t *testing.T) {
	for name, tc := range map[string]struct {
		pause     time.Duration
		terminals string // which streams are terminals: e for standard error, o for standard output
		args      string
		code      int
		shown     string
	}{
		"fast": {pause: 100 * time.Millisecond, terminals: "eo"},
		"slow": {
			pause:     4 * time.Second,
			terminals: "eo",
			shown:     "\r1 locks so far\r2 locks so far\r3 locks so far\r              \r",
		},
		"slow without a terminal": {pause: 4 * time.Second},
		"into a file": {
			pause:     4 * time.Second,
			terminals: "e",
			args:      " -o json",
			shown:     "\r1 locks so far\r2 locks so far\r3 locks so far\r              \r",
		},
		"JSON streamed to a terminal": {pause: 4 * time.Second, terminals: "eo", args: " -o json"},
		"too slow": {
			pause: 6 * time.Second,
			code:  app.ExitNoCluster,
			shown: "conch: list locks: no response within 5s (no response from 127.0.0.1:7654)\n",
		},
	} {
		t.Run(name, func(t *testing.T) {
			clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
				for _, name := range []string{"a", "b", "zz"} {
					c.Claim(name)
				}
				memcell.On(c, func(q *api.ListLocksRequest) memcell.Fault {
					q.Limit = 1
					return memcell.Fault{Delay: tc.pause}
				})
				a, out, errs := newTestApp(c, nil, nil)
				a.Now = time.Now
				a.ErrTerminal, a.OutTerminal = strings.Contains(tc.terminals, "e"), strings.Contains(tc.terminals, "o")
				code := runCommandLine(a, strings.Fields("locks ls"+tc.args))
				if code != tc.code {
					t.Errorf("locks ls: got exit code %d, want %d; stderr: %s", code, tc.code, errs)
				}
				if errs.String() != tc.shown {
					t.Errorf("locks ls: stderr is %q, want %q", errs, tc.shown)
				}
				if strings.Contains(out.String(), "zz") != (code == 0) {
					t.Errorf("locks ls: got exit code %d and stdout %q, want the lock zz in stdout on success and not on failure",
						code, out)
				}
			})
		})
	}
}
