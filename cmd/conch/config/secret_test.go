package config

import (
	"errors"
	"io/fs"
	"strings"
	"testing"
)

func TestParseSecretRejectsNULCharacters(t *testing.T) {
	if _, err := ParseSecret([]byte("p\x00w\x00")); err == nil || !strings.Contains(err.Error(), "save it as UTF-8") {
		t.Errorf("ParseSecret of UTF-16 without a byte order mark returned %v, want \"save it as UTF-8\" in the error", err)
	}
}

func TestParseSecretAcceptsExactlyOneNonEmptyLine(t *testing.T) {
	for text, want := range map[string]string{
		"pass": "pass", "pass\n": "pass", "pass\r\n\r\n": "pass", "pass\n\n \t\n": "pass", "\npass\n": "pass",
		"pass\r": "pass", " pa ss \n\n": " pa ss ",
		"": "", "\n\n": "", " \n \n": "", "pass\nword\n": "", "pass\n\nword": "",
	} {
		got, err := ParseSecret([]byte(text))
		if got != want {
			t.Errorf("ParseSecret(%q) = %q, want %q", text, got, want)
		}
		if (err != nil) != (want == "") {
			t.Errorf("ParseSecret(%q) returned the error %v, want %s",
				text, err, map[bool]string{true: "an error", false: "none"}[want == ""])
		}
		if err != nil && !strings.Contains(err.Error(), "a single non-empty line") {
			t.Errorf("ParseSecret(%q) returned %v, want \"a single non-empty line\" in the error", text, err)
		}
	}
}

func TestPasswordInPlaceOfItsFileStaysOutOfTheError(t *testing.T) {
	_, err := ReadSecret("hunter2")
	if !errors.Is(err, fs.ErrNotExist) || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("ReadSecret of a missing file returned %v, want fs.ErrNotExist without the file's name", err)
	}
}
