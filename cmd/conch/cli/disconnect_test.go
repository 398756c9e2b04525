package cli

import (
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
)

func TestWatchCommandsReportDisconnect(t *testing.T) {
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
		if code != 0 || len(lines) != 2 || !strings.HasPrefix(lines[0], "conch: disconnected") || strings.Count(out.String(), "\n") != 1 {
			t.Errorf("conch %q: exit code %d\nstdout: %s\nstderr: %s", args, code, out, errs)
		}
	}
}
