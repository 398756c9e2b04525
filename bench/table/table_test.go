package table_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/conch-lock/conch/bench/table"
)

var (
	rate    = table.Row{Kind: "b", Work: "work", Measure: "rate", Unit: "1/s", Better: table.More}
	latency = table.Row{Kind: "b", Work: "work", Measure: "latency", Unit: "ms", Better: table.Less}
	early   = table.Row{Kind: "a", Work: "ground", Measure: "sync", Unit: "ms", Better: table.Less}
)

func filled() *table.Set {
	s := table.New([]string{"a", "b"}, []string{"Us", "Them"})
	for i, v := range []float64{100, 300, 200} { // the median is not the last
		s.Round(i)
		s.Add("Us", []table.Sample{{Row: rate, Value: v}, {Row: latency, Value: v / 100}})
	}
	s.Add("Them", []table.Sample{{Row: rate, Value: 50}, {Row: latency, Value: 1}})
	s.Add("Ground", []table.Sample{{Row: early, Value: 0.12}})
	s.Note("twice")
	s.Note("twice")
	return s
}

func TestMedianAndSpeedupRatioAreComputedFromSamples(t *testing.T) {
	s := filled()
	if v, ok := s.Median(rate, "Us"); !ok || v != 200 {
		t.Errorf("the median rate is %v (found: %t), want 200", v, ok)
	}
	if v, ok := s.Compare(rate, "Them"); !ok || !near(v.Mean, 4) {
		t.Errorf("the ratio of the rates is %v (found: %t), want 4", v.Mean, ok)
	}
	if v, ok := s.Compare(latency, "Them"); !ok || !near(v.Mean, 0.5) {
		t.Errorf("the ratio of the latencies is %v (found: %t), want 0.5", v.Mean, ok)
	}
	if _, ok := s.Compare(early, "Ground"); ok {
		t.Error("Compare returned a ratio for a row in which the column Us has no sample, want no ratio")
	}
}

// TestRatiosAreComputedWithinEachRound checks that the ratios are affected neither by a machine that gets slower from round to round, nor
// by a round in which one of the two systems was not measured.
func TestRatiosAreComputedWithinEachRound(t *testing.T) {
	s := table.New([]string{"b"}, []string{"Us", "Them"})
	for round, slow := range []float64{1, 2, 16} {
		s.Round(round)
		s.Add("Us", []table.Sample{{Row: latency, Value: slow}})
		if round > 0 {
			s.Add("Them", []table.Sample{{Row: latency, Value: 3 * slow}})
		}
	}
	if v, ok := s.Compare(latency, "Them"); !ok || !near(v.Mean, 3) {
		t.Errorf("the ratio of the latencies is %v (found: %t), want 3", v.Mean, ok)
	}
	if v, _ := s.Median(latency, "Them"); v != 27 {
		t.Errorf("the median of 6 and 48 is %v, want 27", v)
	}
}

func TestLikeForLikeRatioIsShownBesideTheMainRatio(t *testing.T) {
	s := filled()
	s.Like("Them", "Us, as they do it")
	if _, ok := s.CompareLike(rate, "Them"); ok {
		t.Error("CompareLike returned a ratio before the like-for-like column was measured, want no ratio")
	}
	s.Add("Us, as they do it", []table.Sample{{Row: rate, Value: 100}})
	if v, ok := s.CompareLike(rate, "Them"); !ok || !near(v.Mean, 2) {
		t.Errorf("the like-for-like ratio of the rates is %v (found: %t), want 2", v.Mean, ok)
	}
	if v, ok := s.Compare(rate, "Them"); !ok || !near(v.Mean, 4) {
		t.Errorf("the ratio of the rates is %v (found: %t), want 4", v.Mean, ok)
	}
	page := string(s.Markdown(table.Header{}))
	for _, want := range []string{
		"50.0 (4.00×; like 2.00×)", "1.00 (0.500×)", "Of Them, after \"like\", how many times better Us, as they do it is",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("the Markdown lacks %q:\n%s", want, page)
		}
	}
}

func TestMarkdownShowsMediansRangesAndRatios(t *testing.T) {
	page := string(filled().Markdown(table.Header{
		Machine: []string{"two cores"}, Settings: []table.SettingsOf{{System: "us", Lines: []string{"defaults"}}},
		Recipes: map[string]string{"Us": "plain"},
	}))
	want := `| work | measure | Us | Them | Ground |
| --- | --- | --- | --- | --- |
| ground | sync, ms | – | – | 0.120 |
| work | rate, 1/s | 200 [100–300] | 50.0 (4.00×) | – |
|  | latency, ms | 2.00 [1.00–3.00] | 1.00 (0.500×) | – |
`
	if !strings.Contains(page, want) {
		t.Errorf("the Markdown is\n%s\nwant it to contain\n%s", page, want)
	}
	if strings.Count(page, "twice") != 1 {
		t.Errorf("the repeated note occurs %d times, want once:\n%s", strings.Count(page, "twice"), page)
	}
}

func TestMarkdownListsPerRoundValuesOfRowWithEachRoundSet(t *testing.T) {
	lost := table.Row{Kind: "a", Work: "work", Measure: "lost", Better: table.Less, EachRound: true}
	s := filled()
	for round, v := range []float64{0, 1234, 0} {
		s.Round(round)
		s.Add("Us", []table.Sample{{Row: lost, Value: v}})
	}
	page, want := string(s.Markdown(table.Header{})), "Each round:\n\n- Us: work: lost: 0 / 1,234 / 0\n\n"
	if !strings.Contains(page, want) {
		t.Errorf("the Markdown lacks %q:\n%s", want, page)
	}
}

func TestJSONContainsMediansRatiosAndRounds(t *testing.T) {
	b, err := filled().JSON(table.Header{})
	if err != nil {
		t.Fatal(err)
	}
	var out struct {
		Columns []string
		Rows    []struct {
			Measure string
			Values  map[string]struct {
				Median float64
				Ratio  *float64
				Rounds []float64
			}
		}
	}
	if err := json.Unmarshal(b, &out); err != nil {
		t.Fatal(err)
	}
	if len(out.Columns) != 3 || len(out.Rows) != 3 {
		t.Fatalf("the JSON has %d columns and %d rows, want 3 of each:\n%s", len(out.Columns), len(out.Rows), b)
	}
	if out.Rows[1].Measure != "rate" {
		t.Fatalf("the second row has the measure %q, want rate:\n%s", out.Rows[1].Measure, b)
	}
	us := out.Rows[1].Values["Us"]
	if us.Median != 200 {
		t.Errorf("in the JSON, the rate of the column Us has the median %v, want 200", us.Median)
	}
	if us.Ratio != nil {
		t.Errorf("in the JSON, the rate of the column Us has the ratio %v, want none", *us.Ratio)
	}
	if len(us.Rounds) != 3 {
		t.Errorf("in the JSON, the rate of the column Us has the per-round values %v, want 3 values", us.Rounds)
	}
	if them := out.Rows[1].Values["Them"]; them.Ratio == nil || !near(*them.Ratio, 4) {
		t.Errorf("the rate of the column Them does not have the ratio 4 in this JSON:\n%s", b)
	}
}

func TestNumbersHaveThreeSignificantDigitsAndThousandsSeparators(t *testing.T) {
	for v, want := range map[float64]string{
		0: "0", 0.01234: "0.0123", 1.5: "1.50", 12.34: "12.3", 123.4: "123", 1234: "1,230", 1234567: "1,230,000", 999.6: "1,000",
	} {
		if got := table.Number(v); got != want {
			t.Errorf("Number(%v) = %q, want %q", v, got, want)
		}
	}
	if got := table.Whole(10000); got != "10,000" {
		t.Errorf("Whole(10000) = %q, want %q", got, "10,000")
	}
}
