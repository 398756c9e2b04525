package table

import (
	"fmt"
	"slices"
)

// Set is everything measured so far.
type Set struct {
	kinds   []string
	columns []string
	rows    []Row
	values  map[cell][]value
	round   int
	window  int
	notes   []string
	like    map[string]string // by column: one that it is compared with, too
}

type cell struct {
	row    Row
	column string
}

// value is what one window of one round measured.
type value struct {
	round, window int
	value         float64
	text          string
}

// New makes an empty set. Rows come in the order of their kinds, then in that in
// which they were added; the first column is what the others are compared with.
func New(kinds, columns []string) *Set {
	return &Set{kinds: kinds, columns: columns, values: make(map[cell][]value), like: make(map[string]string)}
}

// Like has a column compared with another one, besides the first: one that does
// what it does in the same way.
func (s *Set) Like(column, with string) { s.like[column] = with }

// Round says which round the samples are of that are added from now on.
func (s *Set) Round(n int) { s.round = n }

// Window sets the window, within the round, of the samples that are added from now on. It is 0 for a workload with one window.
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

// Note adds a remark below the table, once.
func (s *Set) Note(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(s.notes, text) {
		s.notes = append(s.notes, text)
	}
}

// Rows are all rows in order.
func (s *Set) Rows() []Row {
	rows := slices.Clone(s.rows)
	slices.SortStableFunc(rows, func(a, b Row) int {
		return slices.Index(s.kinds, a.Kind) - slices.Index(s.kinds, b.Kind)
	})
	return rows
}

// Rounds are the values of a cell, one for each window of each round.
func (s *Set) Rounds(r Row, column string) []float64 {
	var l []float64
	for _, v := range s.values[cell{r, column}] {
		l = append(l, v.value)
	}
	return l
}

// texts returns the distinct texts of a cell's samples.
func (s *Set) texts(r Row, column string) []string {
	var texts []string
	for _, v := range s.values[cell{r, column}] {
		if v.text != "" && !slices.Contains(texts, v.text) {
			texts = append(texts, v.text)
		}
	}
	return texts
}

// Median is the value of a cell; false: it was not measured.
func (s *Set) Median(r Row, column string) (float64, bool) { return median(s.Rounds(r, column)) }

// median is the middle one of values, or the mean of the two in the middle;
// false: there are none.
func median(values []float64) (float64, bool) {
	values = slices.Sorted(slices.Values(values))
	n := len(values)
	if n == 0 {
		return 0, false
	}
	return (values[(n-1)/2] + values[n/2]) / 2, true
}
