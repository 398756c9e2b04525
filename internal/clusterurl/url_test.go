package clusterurl

import (
	"crypto/ecdsa"
	"encoding/hex"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
)

// vectors returns the fields of the lines of clients/urls.txt that have the given kind.
func vectors(t testing.TB, kind string) (list [][]string) {
	text, err := os.ReadFile("../../clients/urls.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if fields := strings.Split(strings.TrimSuffix(line, "\n"), "|"); fields[0] == kind {
			list = append(list, fields[1:])
		}
	}
	if len(list) == 0 {
		t.Fatalf("clients/urls.txt has no line of the kind %s", kind)
	}
	return list
}

func TestValidURLsHaveTheExpectedParts(t *testing.T) {
	for _, v := range vectors(t, "valid") {
		want := URL{Key: v[1], Token: v[2], Endpoints: strings.Split(v[3], ","), Cell: v[4]}
		got, err := Parse(v[0])
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("Parse(%q) returned %s, error %v, want %s", v[0], got.Text(), err, want.Text())
		}
		if !Is(v[0]) {
			t.Errorf("Is(%q) is false, want true", v[0])
		}
	}
}

func TestErrorNamesTheCauseAndQuotesNothing(t *testing.T) {
	for _, v := range vectors(t, "invalid") {
		want := "invalid cluster URL: " + v[1] + "; copy the whole URL that conch access prints"
		if _, err := Parse(v[0]); fmt.Sprint(err) != want {
			t.Errorf("Parse(%q) returned the error %v, want %s", v[0], err, want)
		}
	}
}

func TestOnlyTextRevealsTheToken(t *testing.T) {
	v := vectors(t, "valid")[0]
	u, err := Parse(v[0])
	if err != nil || u.Text() != v[0] {
		t.Fatalf("Text returned %s (error %v), want %s", u.Text(), err, v[0])
	}
	for _, format := range []string{"%v", "%+v", "%s", "%#v"} {
		if got, want := fmt.Sprintf(format, u), strings.Replace(v[0], ":"+u.Token, "", 1); got != want {
			t.Errorf("format %s prints %s, want %s", format, got, want)
		}
	}
}

func TestAnchorIsFrozen(t *testing.T) {
	v := vectors(t, "anchor")[0]
	anchor, err := Anchor(v[0])
	if err != nil {
		t.Fatal(err)
	}
	if got := hex.EncodeToString(anchor.Raw); got != v[1] {
		t.Errorf("the anchor is %s, want %s", got, v[1])
	}
	if got := Key(anchor.PublicKey.(*ecdsa.PublicKey)); got != v[0] {
		t.Errorf("the anchor has the key %s, want %s", got, v[0])
	}
}

// FuzzParse checks that a URL that parses has a usable key and survives formatting, and that no error contains a token.
func FuzzParse(f *testing.F) {
	for _, v := range append(vectors(f, "valid"), vectors(f, "invalid")...) {
		f.Add(v[0])
	}
	f.Fuzz(func(t *testing.T, text string) {
		u, err := Parse(text)
		if err != nil {
			if strings.Contains(err.Error(), "conch_") {
				t.Fatalf("the error %q quotes its input", err)
			}
			return
		}
		if _, err := TLS(u.Key); err != nil {
			t.Fatalf("Parse accepted the key %q, but TLS returned %v", u.Key, err)
		}
		if u.Cell == defaultCell {
			u.Cell = ""
		}
		if again, err := Parse(u.Text()); err != nil || !reflect.DeepEqual(again, u) {
			t.Fatalf("%q is formatted as %s, which parses as %s, error %v", text, u.Text(), again.Text(), err)
		}
	})
}
