package raftnode

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestPeerThatReportsMembersWithoutAddressesIsRejected(t *testing.T) {
	describe := func(response probeResponse) (PeerView, error) {
		return DescribePeer(func([]byte) ([]byte, error) { return json.Marshal(response) })
	}
	response := probeResponse{Members: []string{"n1"}, MemberAddresses: []storedMember{{Name: "n1", Address: "a:1"}}}
	if view, err := describe(response); err != nil || len(view.Members) != 1 {
		t.Fatalf("DescribePeer returned %+v and the error %v, want one member and no error", view, err)
	}
	response.MemberAddresses = nil
	if view, err := describe(response); err == nil || !strings.Contains(err.Error(), "upgrade it") {
		t.Errorf("without addresses, DescribePeer returned %+v and the error %v, want the advice to upgrade the node", view, err)
	}
}
