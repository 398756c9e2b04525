package table

import (
	"fmt"
	"slices"
)

// Set holds all measurements so far.
type Set struct {
	kinds   []string
	columns []string
	rows    []Row
	values  map[cell][]value
	round   int
	window  int
	notes   []string
	like    map[string]string // maps a column to a second column to compare with
}

type cell struct {
	row    Row
	column string
}

// value is the measurement of one window of one round.
type value struct {
	round, window int
	value         float64
	text          string
}

// New returns an empty set. Rows are ordered by kinds, and then by insertion. All other columns are compared with the
// first column.
func New(kinds, columns []string) *Set {
	return &Set{kinds: kinds, columns: columns, values: make(map[cell][]value), like: make(map[string]string)}
}

// Like compares column with the equivalent column with, in addition to the first column.
func (s *Set) Like(column, with string) { s.like[column] = with }

// Round sets the round of the samples that are added from now on.
func (s *Set) Round(n int) { s.round = n }

// Window sets the window, within the round, of the samples that are added from now on. The window is 0 for a workload with
// a single window.
func (s *Set) Window(n int) { s.window = n }

// Add adds the samples of one column in this round.
func (s *Set) Add(column string, samples []Sample) {
	if !slices.Contains(s.columns, column) {
		s.columns = append(s.columns, column)
	}
	for _, m := range samples {
		if !slices.Contains(s.rows, m.Row) {
			s.rows = append(s.rows, m.Row)
		}
		at := cell{m.Row, column}
		s.values[at] = append(s.values[at], value{s.round, s.window, m.Value, m.Text})
	}
}

// Note adds a remark below the table, unless the same remark was already added.
func (s *Set) Note(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(s.notes, text) {
		s.notes = append(s.notes, text)
	}
}

// Rows returns all rows in order.
func (s *Set) Rows() []Row {
	rows := slices.Clone(s.rows)
	slices.SortStableFunc(rows, func(a, b Row) int {
		return slices.Index(s.kinds, a.Kind) - slices.Index(s.kinds, b.Kind)
	})
	return rows
}

// Rounds returns the values of a cell, with one value for each window of each round.
func (s *Set) Rounds(r Row, column string) []float64 {
	var l []float64
	for _, v := range s.values[cell{r, column}] {
		l = append(l, v.value)
	}
	return l
}

// distinctTexts returns the distinct texts of a cell's samples.
func (s *Set) distinctTexts(r Row, column string) []string {
	var texts []string
	for _, v := range s.values[cell{r, column}] {
		if v.text != "" && !slices.Contains(texts, v.text) {
			texts = append(texts, v.text)
		}
	}
	return texts
}

// Median returns the median of a cell's values, or false if the cell was not measured.
func (s *Set) Median(r Row, column string) (float64, bool) { return medianOf(s.Rounds(r, column)) }

// medianOf returns the median of values, or false if values is empty.
func medianOf(values []float64) (float64, bool) {
	values = slices.Sorted(slices.Values(values))
	n := len(values)
	if n == 0 {
		return 0, false
	}
	return (values[(n-1)/2] + values[n/2]) / 2, true
}
