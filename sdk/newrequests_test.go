package sdk

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
)

// TestDetachAndResizeWaitForNewClusterButFailOnOlderNodes checks that these requests wait for a new cell to enable them, and that
// they fail with ErrNotEnabled at a node of every release.
func TestDetachAndResizeWaitForNewClusterButFailOnOlderNodes(t *testing.T) {
	for name, tt := range map[string]struct {
		code    api.Code
		message string
		lasts   time.Duration
		want    error
	}{
		"new cell":       {api.Code_NOT_ENABLED, "n1 has not reported its version yet", newCellLevelTimeout / 2, nil},
		"mixed versions": {api.Code_NOT_ENABLED, "n3 runs an older version", time.Hour, ErrNotEnabled},
		"version 1.0.0":  {api.Code_INVALID_ARGUMENT, "op: request 3 is empty or of an unknown kind", time.Hour, ErrNotEnabled},
	} {
		for _, request := range []string{"Detach", "ResizeSemaphore"} {
			t.Run(name+"/"+request, func(t *testing.T) {
				withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
					l, began := mustLock(t, mustOpenSession(t, c), "deploy"), time.Now()
					setHookOnAllNodes(f, func(r *api.Request) fault {
						if (r.GetRenewHandle() == nil && r.GetResizeSemaphore() == nil) || time.Since(began) >= tt.lasts {
							return fault{}
						}
						return fault{refuse: &api.Error{Code: tt.code, Message: tt.message, Definite: true}}
					})
					var err error
					if request == "Detach" {
						_, err = l.Detach(t.Context(), time.Minute)
					} else {
						_, err = c.ResizeSemaphore(t.Context(), "pool", 2, "")
					}
					wantError(t, request, err, tt.want)
					if time.Since(began) > newCellLevelTimeout {
						t.Errorf("%s returned after %v, want at most %v", request, time.Since(began), newCellLevelTimeout)
					}
				})
			})
		}
	}
}
