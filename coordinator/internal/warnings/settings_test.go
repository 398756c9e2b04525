package warnings

import (
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/rbac"
)

func TestWarningToDisablePlaintextAppearsOnlyAfterAnIdleHour(t *testing.T) {
	const hour = 3_600_000
	node := func(healthy bool, clientsIdle, peersIdle uint64) *api.NodeStatus {
		return &api.NodeStatus{Name: "n", Healthy: healthy, PlainText: &api.PlainText{
			AcceptsClients: true, AcceptsPeers: true, ClientsIdleMs: clientsIdle, PeersIdleMs: peersIdle,
		}}
	}
	clients, peers := "--accept-plain-clients", "--accept-plain-peers"
	for name, c := range map[string]struct {
		other *api.NodeStatus
		want  []string
	}{
		"both ports are idle":        {node(true, hour, hour), []string{clients, peers}},
		"a client has left recently": {node(true, hour-1, hour), []string{peers}},
		"a peer is connected":        {node(true, hour, 0), []string{clients}},
		"the other node is down":     {node(false, 0, 0), []string{clients, peers}},
		"the other node needs TLS":   {&api.NodeStatus{Healthy: true}, []string{clients, peers}},
	} {
		var got []string
		for _, w := range forPlainText(&api.StatusResponse{Cell: "default", Nodes: []*api.NodeStatus{node(true, hour, hour), c.other}}) {
			got = append(got, w.Name)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got warnings about %q, want %q", name, got, c.want)
		}
	}
}

// An idle hour says nothing about a nightly job, which the restart would lock out.
func TestWarningToDisablePlaintextMentionsInfrequentJobs(t *testing.T) {
	n := &api.NodeStatus{Healthy: true, PlainText: &api.PlainText{AcceptsClients: true, ClientsIdleMs: 3_600_000}}
	got := forPlainText(&api.StatusResponse{Cell: "default", Nodes: []*api.NodeStatus{n}})
	if len(got) != 1 || !strings.Contains(got[0].Text, "rarest job") {
		t.Errorf("got the warnings %+v, want exactly one, with \"rarest job\"", got)
	}
}

func TestSuggestedQuotaCommandNamesCellAndEveryLimit(t *testing.T) {
	q := &rbac.Quota{Of: "-a;b/", Limits: rbac.Amounts{0, 1, 2, 3, 4, 5, 6}}
	const want = "conch --cell two auth quota set --sessions 1 --locks 2 --waiting 3 --requests 4 --keys 5 --key-bytes 6 -- '-a;b/'"
	if got := setQuotaCommand("two", q); got != want {
		t.Errorf("setQuotaCommand = %s, want %s", got, want)
	}
}
