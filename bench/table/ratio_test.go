package table_test

import (
	"math"
	"strings"
	"testing"

	"github.com/conch-lock/conch/bench/table"
)

func near(got, want float64) bool { return math.Abs(got-want) < 1e-9 }

// windowed returns a set with 10 rounds of 6 windows, on a machine whose speed changes in every window.
func windowed(ratio func(round, window int) float64) *table.Set {
	s := table.New([]string{"b"}, []string{"Us", "Them"})
	for round := range 10 {
		s.Round(round)
		for window := range 6 {
			s.Window(window)
			speed := float64(100 + 37*window + round)
			s.Add("Us", []table.Sample{{Row: rate, Value: speed * ratio(round, window)}})
			s.Add("Them", []table.Sample{{Row: rate, Value: speed}})
		}
	}
	return s
}

func TestRatioBetweenSystemsIgnoresOutlierMeasurements(t *testing.T) {
	r, ok := windowed(func(_, window int) float64 { return []float64{0.01, 1.1, 1.1, 1.1, 1.1, 1.1}[window] }).Compare(rate, "Them")
	if !ok {
		t.Fatal("Compare found no ratio, want 1.1")
	}
	if !near(r.Mean, 1.1) || !near(r.Margin, 0) {
		t.Errorf("the ratio is %v ± %v, want 1.1 ± 0", r.Mean, r.Margin)
	}
}

func TestErrorMarginDependsOnNumberOfIndependentMeasurements(t *testing.T) {
	noise := []float64{1.1, 1 / 1.1}
	byWindow := windowed(func(_, window int) float64 { return noise[window%2] })
	byRound := windowed(func(round, _ int) float64 { return noise[round%2] })
	// n independent values of ±x have the standard error x/√(n-1), and 60% of the values are kept.
	for independent, s := range map[float64]*table.Set{60: byWindow, 10: byRound} {
		want := 2 * math.Log(1.1) / math.Sqrt(independent-1) / 0.6
		if r, _ := s.Compare(rate, "Them"); !near(r.Mean, 1) || !near(r.Margin, want) {
			t.Errorf("with %v independent values the ratio is %v ± %v, want 1 ± %v", independent, r.Mean, r.Margin, want)
		}
	}
	if page := string(byRound.Markdown(table.Header{})); !strings.Contains(page, "× ±0.11)") {
		t.Errorf("the Markdown lacks the error margin %q:\n%s", "× ±0.11)", page)
	}
}

func TestMarkdownCellShowsTextOverrideInsteadOfNumber(t *testing.T) {
	s := table.New([]string{"b"}, []string{"Us", "Them"})
	s.Add("Us", []table.Sample{{Row: latency, Value: 3, Text: "2+1"}})
	s.Add("Them", []table.Sample{{Row: latency, Value: 6, Text: "4+2"}})
	if page := string(s.Markdown(table.Header{})); !strings.Contains(page, "| 2+1 | 4+2 |") {
		t.Errorf("the Markdown lacks the sample texts %q:\n%s", "| 2+1 | 4+2 |", page)
	}
}
