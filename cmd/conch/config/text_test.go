package config

import (
	"strings"
	"testing"
)

func TestSecret(t *testing.T) {
	for text, want := range map[string]string{
		"pass": "pass", "pass\n": "pass", "pass\r\n\r\n": "pass", "pass\n\n \t\n": "pass", "\npass\n": "pass",
		"pass\r": "pass", " pa ss \n\n": " pa ss ",
		"": "", "\n\n": "", " \n \n": "", "pass\nword\n": "", "pass\n\nword": "",
	} {
		got, err := ParseSecret([]byte(text))
		if got != want || (err != nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), "a single non-empty line")) {
			t.Errorf("%q: got %q, %v; want %q", text, got, err, want)
		}
	}
}
