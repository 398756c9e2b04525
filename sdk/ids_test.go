package sdk

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

// TestSessionIDKeepsAllDigitsInJSON checks that session IDs are encoded so that no JSON parser loses digits.
func TestSessionIDKeepsAllDigitsInJSON(t *testing.T) {
	for id, want := range map[SessionID]string{
		7:         `7`,
		1 << 53:   `9007199254740992`,
		1<<53 + 1: `"9007199254740993"`,
		1<<64 - 7: `"18446744073709551609"`,
	} {
		text, err := json.Marshal(id)
		var back SessionID
		if err == nil {
			err = json.Unmarshal(text, &back)
		}
		wantError(t, fmt.Sprint("encoding and decoding session ID ", uint64(id)), err, nil)
		wantEqual(t, "the ID in JSON", string(text), want)
		wantEqual(t, "the decoded ID", back, id)
	}
	var id SessionID
	if err := json.Unmarshal([]byte(`"x"`), &id); !strings.Contains(fmt.Sprint(err), `session "x"`) {
		t.Errorf("decoding \"x\" as a session ID returned the error %v, want one that contains %q", err, `session "x"`)
	}
}
