package table

// Ratio returns how many times better the first column is than another.
//
// Deprecated: Use [Set.Compare], which also returns the margin of error.
func (s *Set) Ratio(r Row, column string) (float64, bool) {
	ratio, ok := s.Compare(r, column)
	return ratio.Mean, ok
}

// LikeRatio is like Ratio, but starts from the column that was given to [Set.Like].
//
// Deprecated: Use [Set.CompareLike], which also returns the margin of error.
func (s *Set) LikeRatio(r Row, column string) (float64, bool) {
	ratio, ok := s.CompareLike(r, column)
	return ratio.Mean, ok
}
