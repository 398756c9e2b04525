package sdk

import (
	"io"
	"net/http"
	"sync/atomic"
)

// LeaderHandler is the HTTP health check with which a load balancer finds the leader of one election. It responds to every
// request with 200 while this process leads, and with 503 otherwise. It never contacts the cluster: a leader that is cut
// off responds with 503 from its own [Leadership.Deadline] on.
//
// The zero value is ready to use; pass it to [WithLeaderHandler].
type LeaderHandler struct {
	latest atomic.Pointer[Leadership] // nil until the first leadership
}

// WithLeaderHandler makes h report the leadership that results from the campaign.
//
// The lock delay ([Leadership.Delay]) then is the load balancer's time to notice the end of a leadership, so the delay
// also follows Resign, and EndDelay does not shorten it. With a lock delay, Resign returns immediately, and the client
// resigns when the delay is over. After a loss, the client confirms its stop once the work has stopped and the delay has passed.
//
// The campaign carries the delay itself, so a crashed leader is replaced after the session's TTL and lock delay, and then that delay
// again. [Leadership.Transfer] still elects the next leader immediately.
func WithLeaderHandler(h *LeaderHandler) CampaignOption {
	return campaignOption(func(o *campaignOptions) { o.handler = h })
}

// ServeHTTP implements http.Handler.
func (h *LeaderHandler) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	if l := h.latest.Load(); l == nil || l.Err() != nil {
		http.Error(w, "not leader", http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = io.WriteString(w, "leader\n")
}
