package accesstoken

import (
	"fmt"
	"strings"
	"testing"
)

func example(seed byte) Token {
	var random [Random]byte
	for i := range random {
		random[i] = seed + byte(i)
	}
	return New(random)
}

func TestTokenRoundTripsAndPrintsNoSecret(t *testing.T) {
	token := example(7)
	text := token.Reveal()
	again, err := Parse(text)
	if err != nil || again != token {
		t.Fatalf("Parse(%q) returned the token %v, error %v, want the original token and no error", text, again, err)
	}
	if again.ID() == "" {
		t.Error("the parsed token has an empty ID, want a nonempty ID")
	}
	if again.ID() == example(8).ID() {
		t.Errorf("two different tokens have the same ID %s, want different IDs", again.ID())
	}
	if again.Hash() == example(8).Hash() {
		t.Errorf("two different tokens have the same hash %x, want different hashes", again.Hash())
	}
	for _, format := range []string{"%v", "%+v", "%s", "%q", "%#v"} {
		if said := fmt.Sprintf(format, token); strings.Contains(text, said) || !strings.Contains(said, token.ID()) {
			t.Errorf("format %s prints the token as %s, want a redacted text that contains the ID %s", format, said, token.ID())
		}
	}
}

func TestCorruptTokenIsRejected(t *testing.T) {
	text := example(1).Reveal()
	if _, err := Parse(text); err != nil {
		t.Fatalf("Parse rejected the intact token: %v", err)
	}
	damaged := []string{
		"", "conch_", "conch___", text + "a", text[:len(text)-1], strings.ToUpper(text), " " + text, text + "\n", text + "_",
	}
	for i := range text {
		other := byte('a')
		if text[i] == other {
			other = 'b'
		}
		damaged = append(damaged, text[:i]+string(other)+text[i+1:])
	}
	for _, d := range damaged {
		_, err := Parse(d)
		if !strings.Contains(fmt.Sprint(err), "must be an access token") && !strings.Contains(fmt.Sprint(err), "checksum does not match") {
			t.Errorf("Parse(%q) returned %v, want an error about the format or the checksum", d, err)
		} else if len(d) > 8 && strings.Contains(err.Error(), d[7:]) {
			t.Errorf("Parse returned the error %q, want it not to contain the token", err)
		}
	}
}

// FuzzParse checks that a token that parses is formatted as the same text again.
func FuzzParse(f *testing.F) {
	f.Add(example(1).Reveal())
	f.Add("conch_a_b_c")
	if _, err := Parse(example(1).Reveal()); err != nil {
		f.Fatalf("the valid seed was rejected: %v", err)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if token, err := Parse(text); err == nil && token.Reveal() != text {
			t.Errorf("Parse(%q).Reveal() = %q, want the same text", text, token.Reveal())
		}
	})
}
