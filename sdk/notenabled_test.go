package sdk

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
)

// TestRequestWaitsForRisingFeatureLevelButFailsOnOlderNodes checks that a request is retried only if the cell expects to enable it soon.
func TestRequestWaitsForRisingFeatureLevelButFailsOnOlderNodes(t *testing.T) {
	const lasts = time.Second
	for name, tt := range map[string]struct {
		rejection *api.Error
		want      error
	}{
		"rising level":   {&api.Error{Code: api.Code_NOT_ENABLED, Definite: true, RetryAfterMs: 100}, nil},
		"mixed versions": {&api.Error{Code: api.Code_NOT_ENABLED, Definite: true}, ErrNotEnabled},
	} {
		for _, request := range []string{"Lock", "ResizeSemaphore"} {
			t.Run(name+"/"+request, func(t *testing.T) {
				withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
					s, began := mustOpenSession(t, c), time.Now()
					setHookOnAllNodes(f, func(r *api.Request) fault {
						if (r.GetAcquire() == nil && r.GetResizeSemaphore() == nil) || time.Since(began) >= lasts {
							return fault{}
						}
						return fault{refuse: tt.rejection}
					})
					var err error
					if request == "Lock" {
						_, err = s.Lock(t.Context(), "deploy")
					} else {
						_, err = c.ResizeSemaphore(t.Context(), "pool", 2, "")
					}
					wantError(t, request, err, tt.want)
				})
			})
		}
	}
}
