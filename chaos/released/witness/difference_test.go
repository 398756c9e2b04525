package witness

import (
	"strings"
	"testing"
)

// TestStructComparisonNamesTheFirstDifferingField checks that a difference is reported with its field path, and that fields that the
// release lacks are ignored.
func TestStructComparisonNamesTheFirstDifferingField(t *testing.T) {
	type text string
	type was struct {
		Name   string
		List   []*struct{ N int8 }
		Sum    [2]byte
		hidden int
	}
	type is struct {
		New    bool
		Name   text
		List   []*struct{ N int64 }
		Sum    [2]byte
		hidden int
	}
	one := func(n int64) []*struct{ N int64 } { return []*struct{ N int64 }{{n}} }
	released := was{Name: "a", List: []*struct{ N int8 }{{7}}, Sum: [2]byte{1, 2}, hidden: 1}
	for _, x := range []struct {
		today any
		want  string
	}{
		{is{New: true, Name: "a", List: one(7), Sum: [2]byte{1, 2}, hidden: 2}, ""},
		{is{Name: "b", List: one(7), Sum: [2]byte{1, 2}}, `.Name: "a" in the release, "b" today`},
		{is{Name: "a", List: one(8), Sum: [2]byte{1, 2}}, ".List[0].N: 7 in the release, 8 today"},
		{is{Name: "a", Sum: [2]byte{1, 2}}, ".List: 1 in the release, 0 today"},
		{is{Name: "a", List: one(7), Sum: [2]byte{1, 3}}, ".Sum[1]: 0x2 in the release, 0x3 today"},
		{struct{ Name bool }{}, ".Name: a string in the release, a bool today"},
		{struct{ Name string }{"a"}, ".List: there is none today"},
		{struct {
			Name string
			List []*struct{ N int64 }
		}{"a", one(7)}, ".Sum: there is none today"},
	} {
		got := firstDifference(released, x.today)
		if x.want == "" && got != "" {
			t.Errorf("the first difference to %+v is %q, want none", x.today, got)
		}
		if !strings.HasPrefix(got, x.want) {
			t.Errorf("the first difference to %+v is %q, want the prefix %q", x.today, got, x.want)
		}
	}
}
