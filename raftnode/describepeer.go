package raftnode

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
)

// PeerView is what another node knows about its group. It is empty if that node has no group yet.
type PeerView struct {
	Members     []Member
	Directories []uint64 // the IDs of the data directories that the node has met, also those of former members
}

// DescribePeer returns another node's view. ask sends one request to the node, as [Transport.Request] does. The request changes nothing
// there.
func DescribePeer(ask func(question []byte) ([]byte, error)) (view PeerView, err error) {
	question, err := json.Marshal(probeRequest{Stage: stageStarting, WantsAddresses: true})
	if err != nil {
		return view, err
	}
	text, err := ask(question)
	if err != nil {
		return view, err
	}
	var a probeResponse
	if err := json.Unmarshal(text, &a); err != nil {
		return view, fmt.Errorf("raftnode: cannot decode a peer's response: %w", err)
	}
	if len(a.Members) > 0 && len(a.MemberAddresses) == 0 { // An empty view would pass for a node without a group.
		return view, errors.New("the node reports no addresses of its members: upgrade it to the previous release first")
	}
	view.Members = decodeMembers(a.MemberAddresses)
	for _, digits := range a.PeerDirectories {
		id, _ := strconv.ParseUint(digits, 16, 64) // no directory has the ID 0
		view.Directories = append(view.Directories, id)
	}
	return view, nil
}
