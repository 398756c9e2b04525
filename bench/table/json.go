package table

import "encoding/json"

type jsonRow struct {
	Row
	Values map[string]jsonCell `json:"values"` // by column
}

type jsonCell struct {
	Median      float64   `json:"median"`
	Texts       []string  `json:"texts,omitempty"`
	Ratio       float64   `json:"ratio,omitempty"` // how many times better the first column is
	RatioMargin float64   `json:"ratio_margin,omitempty"`
	Like        float64   `json:"like,omitempty"` // how many times better the column with the same connections is
	LikeMargin  float64   `json:"like_margin,omitempty"`
	Rounds      []float64 `json:"rounds"` // one value for each window of each round
}

// JSON writes the run with the values of every round.
func (s *Set) JSON(h Header) ([]byte, error) {
	out := struct {
		Header
		Columns []string  `json:"columns"`
		Rows    []jsonRow `json:"rows"`
		Notes   []string  `json:"notes"`
	}{Header: h, Columns: s.columns, Notes: s.notes}
	for _, r := range s.Rows() {
		row := jsonRow{Row: r, Values: make(map[string]jsonCell)}
		for _, c := range s.columns {
			m, ok := s.Median(r, c)
			if !ok {
				continue
			}
			ratio, _ := s.Compare(r, c) // A missing ratio is zero, and is omitted.
			like, _ := s.CompareLike(r, c)
			row.Values[c] = jsonCell{
				Median: m, Texts: s.distinctTexts(r, c), Rounds: s.Rounds(r, c),
				Ratio: ratio.Mean, RatioMargin: ratio.Margin, Like: like.Mean, LikeMargin: like.Margin,
			}
		}
		out.Rows = append(out.Rows, row)
	}
	return json.MarshalIndent(out, "", "  ")
}
