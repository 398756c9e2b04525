package table

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Header describes the machine and the settings of a run.
type Header struct {
	Machine  []string          `json:"machine"`
	Options  []string          `json:"options"`
	Settings []SettingsOf      `json:"settings"`
	Recipes  map[string]string `json:"recipes"` // the description of each column's recipe
}

// SettingsOf holds the settings of one system.
type SettingsOf struct {
	System string   `json:"system"`
	Lines  []string `json:"lines"`
}

// Markdown returns the results as a Markdown document.
func (s *Set) Markdown(h Header) []byte {
	var b bytes.Buffer
	list := func(title string, lines []string) {
		if len(lines) == 0 {
			return
		}
		fmt.Fprintf(&b, "%s\n\n", title)
		for _, l := range lines {
			fmt.Fprintf(&b, "- %s\n", l)
		}
		b.WriteString("\n")
	}
	list("Machine:", h.Machine)
	list("Run:", h.Options)
	for _, o := range h.Settings {
		list(o.System+":", o.Lines)
	}
	var columns []string
	for _, c := range s.columns {
		if how, ok := h.Recipes[c]; ok {
			columns = append(columns, c+": "+how)
		}
	}
	list("Columns:", columns)
	fmt.Fprintf(&b, "Each figure is a median, with its range in square brackets. The ratio in parentheses says how many times better %s is (below 1: worse). It is a trimmed mean over "+
		"all windows, and ± is two standard errors.\n\n", s.columns[0])
	for _, c := range s.columns {
		if with := s.like[c]; slices.Contains(s.columns, with) {
			fmt.Fprintf(&b, "Of %s, after \"like\", how many times better %s is, which has as many connections.\n\n", c, with)
		}
	}
	s.writeTable(&b)
	list("\nEach round:", s.eachRound())
	list("\nNotes:", s.notes)
	return b.Bytes()
}

func (s *Set) writeTable(b *bytes.Buffer) {
	line := func(cells []string) { fmt.Fprintf(b, "| %s |\n", strings.Join(cells, " | ")) }
	columns := slices.DeleteFunc(slices.Clone(s.columns), func(column string) bool { // Empty columns are left out.
		return !slices.ContainsFunc(s.rows, func(r Row) bool { return len(s.values[cell{r, column}]) > 0 })
	})
	line(append([]string{"work", "measure"}, columns...))
	line(slices.Repeat([]string{"---"}, len(columns)+2))
	last := ""
	for _, r := range s.Rows() {
		work := r.Work
		if work == last {
			work = ""
		}
		last = r.Work
		cells := []string{work, r.heading()}
		for _, c := range columns {
			cells = append(cells, s.formatCell(r, c))
		}
		line(cells)
	}
}

// eachRound returns one line for each cell of the rows that report every round.
func (s *Set) eachRound() []string {
	var lines []string
	for _, r := range s.Rows() {
		for _, column := range s.columns {
			var values []string
			for _, v := range s.Rounds(r, column) {
				values = append(values, r.formatValue(v))
			}
			if r.EachRound && len(values) > 0 {
				lines = append(lines, fmt.Sprintf("%s: %s: %s: %s", column, r.Work, r.heading(), strings.Join(values, " / ")))
			}
		}
	}
	return lines
}

// heading returns the measure with its unit.
func (r Row) heading() string {
	if r.Unit == "" {
		return r.Measure
	}
	return r.Measure + ", " + r.Unit
}

// formatValue writes a count exactly, and any other value with three significant digits.
func (r Row) formatValue(v float64) string {
	if r.Unit == "" && v == math.Trunc(v) {
		return Whole(int(v))
	}
	return Number(v)
}

// formatCell returns the text of a table cell.
func (s *Set) formatCell(r Row, column string) string {
	v, ok := s.Median(r, column)
	if !ok {
		return "–"
	}
	if texts := s.distinctTexts(r, column); len(texts) > 0 {
		return strings.Join(texts, " / ")
	}
	text := r.formatValue(v)
	values := s.Rounds(r, column)
	if low, high := r.formatValue(slices.Min(values)), r.formatValue(slices.Max(values)); low != high {
		text += " [" + low + "–" + high + "]"
	}
	var ratios []string
	if ratio, ok := s.Compare(r, column); ok {
		ratios = append(ratios, ratio.String())
	}
	if like, ok := s.CompareLike(r, column); ok {
		ratios = append(ratios, "like "+like.String())
	}
	if len(ratios) == 0 {
		return text
	}
	return text + " (" + strings.Join(ratios, "; ") + ")"
}

// String writes the ratio with its margin, as in "1.04× ±0.05".
func (r Ratio) String() string {
	if r.Margin == 0 {
		return Number(r.Mean) + "×"
	}
	return fmt.Sprintf("%s× ±%.2f", Number(r.Mean), r.Margin)
}

// Number formats a value with three significant digits.
func Number(v float64) string {
	if v == 0 || math.IsNaN(v) || math.IsInf(v, 0) {
		return strconv.FormatFloat(v, 'g', -1, 64)
	}
	digits := 2 - int(math.Floor(math.Log10(math.Abs(v))))
	if digits > 0 {
		return strconv.FormatFloat(v, 'f', digits, 64)
	}
	scale := math.Pow(10, float64(-digits))
	return Whole(int(math.Round(v/scale) * scale))
}

// Whole formats an integer with commas as thousands separators.
func Whole(n int) string {
	whole := strconv.Itoa(n)
	for i := len(whole) - 3; i > 0 && whole[i-1] != '-'; i -= 3 {
		whole = whole[:i] + "," + whole[i:]
	}
	return whole
}
