package sdk

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

// TestSessionInJSON checks that session IDs are encoded so that no JSON parser loses digits.
func TestSessionInJSON(t *testing.T) {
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
		if err != nil || string(text) != want || back != id {
			t.Errorf("%d: %s, read as %d, %v", uint64(id), text, back, err)
		}
	}
	var id SessionID
	if err := json.Unmarshal([]byte(`"x"`), &id); !strings.Contains(fmt.Sprint(err), `session "x"`) {
		t.Errorf("a word as an ID: got the error %v", err)
	}
}
