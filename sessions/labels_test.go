package sessions

import (
	"fmt"
	"strings"
	"testing"
)

func TestInvalidLabelsAreRejected(t *testing.T) {
	key, value := strings.Repeat("k", MaxLabelKey), strings.Repeat("v", MaxLabelValue)
	if err := (Labels{{Key: key, Value: value}}).Check(); err != nil {
		t.Fatalf("the longest valid label was rejected: %v", err)
	}
	for want, labels := range map[string]Labels{
		`label key ""`:          {{Value: "v"}},
		`label key "kk`:         {{Key: key + "k"}},
		`label key "\xff"`:      {{Key: "\xff"}},
		"its value has 257":     {{Key: "k", Value: value + "v"}},
		"its value has 1 bytes": {{Key: "k", Value: "\xff"}},
		`"a" stands twice`:      {{Key: "a"}, {Key: "a"}},
		"out of order":          {{Key: "c"}, {Key: "b"}},
	} {
		if err := labels.Check(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("Check of invalid labels = %v, want an error with %q", err, want)
		}
	}
}
