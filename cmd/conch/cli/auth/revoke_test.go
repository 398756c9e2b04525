package auth

import (
	"strings"
	"testing"
)

func FuzzFindLeakedToken(f *testing.F) {
	const token = "conch_k5vx7qjc3dzzq2pa_secretsecret_check"
	for _, text := range []string{"", token, `{"url":"conch://:` + token + `@a,b/far"}`, "CONCH_URL='conch://:" + token + "@[::1]'\r\n"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		id, _, err := findLeakedToken(text)
		if err == nil && (len(id) != 16 || !strings.Contains(text, "conch_"+id+"_")) {
			t.Errorf("the ID is %q, want that of a token in %q", id, text)
		}
		if err != nil && tokenStart.MatchString(err.Error()) {
			t.Errorf("the error is %q, want it without a token", err)
		}
	})
}
