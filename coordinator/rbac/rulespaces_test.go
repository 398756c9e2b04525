package rbac

import "testing"

func TestParseRuleAllowsSpacesAroundCommasBetweenVerbs(t *testing.T) {
	const want = "read,write keys exactly a, b"
	plain, err := ParseRule(want)
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"read, write keys exactly a, b", " read ,write keys exactly a, b", "read  ,  write  keys exactly a, b"} {
		if got, err := ParseRule(text); err != nil || got != plain {
			t.Errorf("ParseRule(%q) returned %v, error %v, want %s and no error", text, got, err, want)
		}
	}
}
