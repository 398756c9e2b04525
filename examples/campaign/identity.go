package main

import (
	"encoding/json"
	"fmt"

	"github.com/conch-lock/conch/sdk"
)

// electionName is the name of the election in which the members campaign.
const electionName = "campaign"

// identity is a member's campaign value, which observers of the election can read.
type identity struct {
	Name    string `json:"name"`
	Address string `json:"address"` // host:port
}

func (i identity) campaignValue() []byte {
	b, _ := json.Marshal(i) // encoding two strings cannot fail
	return b
}

// decodeIdentity decodes the value of a leader or a candidate.
func decodeIdentity(value sdk.Value) (identity, error) {
	var i identity
	if err := json.Unmarshal(value, &i); err != nil {
		return i, fmt.Errorf("the value %q in election %q does not identify a member: %w", value, electionName, err)
	}
	return i, nil
}
