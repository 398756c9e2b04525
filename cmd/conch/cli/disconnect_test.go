package cli

import (
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
)

func TestWatchAndObserveReportDisconnectAndReconnect(t *testing.T) {
	for _, args := range [][]string{{"kv", "watch", "k", "--from-revision", "1"}, {"elections", "observe", "e"}} {
		c := clitest.NewCell(t)
		c.Put("k", "v", 0)
		c.Campaign(&api.CampaignRequest{Name: "e"})
		a, out, errs := newTestApp(c, nil, nil)
		disconnect, stop := sync.OnceFunc(func() { c.Down(true) }), signalOnce(syscall.SIGTERM)
		a.Out = afterEachWrite(out, func(string) { disconnect() })
		a.Err = afterEachWrite(errs, func(line string) {
			c.Down(false)
			if strings.Contains(line, "reconnected") {
				stop()
			}
		})
		code := runCommandLine(a, args)
		lines := strings.Split(strings.TrimSpace(errs.String()), "\n")
		if code != 0 {
			t.Errorf("conch %q: got exit code %d, want 0; stderr: %s", args, code, errs)
		}
		if len(lines) != 2 {
			t.Errorf("conch %q: stderr has the lines %q, want 2 lines, for the disconnect and the reconnect", args, lines)
		}
		if !strings.HasPrefix(lines[0], "conch: disconnected") {
			t.Errorf("conch %q: the first line of stderr is %q, want the prefix \"conch: disconnected\"", args, lines[0])
		}
		if strings.Count(out.String(), "\n") != 1 {
			t.Errorf("conch %q: stdout is %q, want 1 line", args, out)
		}
	}
}
