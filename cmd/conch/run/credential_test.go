package run

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/memcell"
)

func TestWaiterRepeatsWarningWhileItsCredentialIsRejected(t *testing.T) {
	w := runWait(t, 5*time.Minute, func(s *waitSetup) {
		s.c.Claim("x")
		scheduleOutage(s.c, time.Minute, time.Second)
		began, cfg := time.Now(), clientConfig(s.c)
		cfg.GetCredential = func() (string, error) {
			if d := time.Since(began); d >= time.Minute && d < 4*time.Minute {
				return "", errors.New("the token has expired")
			}
			return "", nil
		}
		s.a.Connect = func(ctx context.Context) (*sdk.Client, error) { return sdk.Dial(ctx, cfg) }
	})
	if w.err != nil {
		t.Errorf("conch lock ended with %v; want the lock", w)
	}
	if n := strings.Count(fmt.Sprint(w.lines), "the token has expired"); n < 4 || n > 7 {
		t.Errorf("conch lock ended with %v; want 4 to 7 warnings about the token", w)
	}
}

func TestCandidateThatMayNotOpenSessionNamesItsElection(t *testing.T) {
	node := memcell.NewNode(t, time.Now())
	memcell.Fail[*api.OpenSessionRequest](node, memcell.Reject(api.Code_PERMISSION_DENIED, "no"))
	program, request := newTestProgram(node, func(string) {}), Request{TTL: time.Minute}
	program.PrintHeld = func(_, _ string) {}
	err := Elect(t.Context(), program, request, Candidacy{Name: "mailer"})
	if !errors.Is(err, sdk.ErrPermissionDenied) || !strings.Contains(err.Error(), "election mailer") {
		t.Errorf("Elect returned %v, want ErrPermissionDenied with the election's name", err)
	}
}
