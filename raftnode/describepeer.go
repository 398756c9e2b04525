package raftnode

import (
	"encoding/json"
	"fmt"
	"slices"
)

// DescribePeer returns the members of another node's group, or none if that node has no group yet. ask sends one request to the node, as
// [Transport.Ask] does. The request changes nothing there. An address is empty if the node does not report it.
func DescribePeer(ask func(question []byte) ([]byte, error)) (members []Member, err error) {
	question, err := json.Marshal(probeRequest{Stage: stageStarting, WantsAddresses: true})
	if err != nil {
		return nil, err
	}
	text, err := ask(question)
	if err != nil {
		return nil, err
	}
	var a probeResponse
	if err := json.Unmarshal(text, &a); err != nil {
		return nil, fmt.Errorf("raftnode: cannot decode a peer's response: %w", err)
	}
	for _, name := range a.Members {
		m := Member{Name: name}
		if i := slices.IndexFunc(a.MemberAddresses, func(s storedMember) bool { return s.Name == name }); i >= 0 {
			m.Address = a.MemberAddresses[i].Address
		}
		members = append(members, m)
	}
	return members, nil
}
