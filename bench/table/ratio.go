package table

import (
	"math"
	"slices"
)

const (
	// trimShare is the share of the ratios that is dropped at each end. With up to four ratios, the result is the median.
	trimShare = 0.2
	// minWindowsForMargin is the number of windows below which a margin would itself be noise.
	minWindowsForMargin = 10
)

// Ratio says how many times better one column is than another.
type Ratio struct {
	// Mean is the trimmed geometric mean of the ratios of all windows.
	Mean float64
	// Margin is two standard errors of Mean, or 0 if there are too few windows.
	Margin float64
}

// Compare compares the first column with another column, window by window, because the speed of a shared machine drifts. It
// returns false if no window measured both columns, or if a value is not positive.
func (s *Set) Compare(r Row, column string) (Ratio, bool) {
	return s.compareColumns(r, s.columns[0], column)
}

// CompareLike is like Compare, but starts from the column that was given to [Set.Like].
func (s *Set) CompareLike(r Row, column string) (Ratio, bool) {
	return s.compareColumns(r, s.like[column], column)
}

func (s *Set) compareColumns(r Row, base, column string) (Ratio, bool) {
	if column == base {
		return Ratio{}, false
	}
	var logs []float64
	var rounds []int
	for _, first := range s.values[cell{r, base}] {
		for _, other := range s.values[cell{r, column}] {
			if first.round != other.round || first.window != other.window {
				continue
			}
			if first.value <= 0 || other.value <= 0 || first.text != "" {
				return Ratio{}, false
			}
			log := math.Log(first.value / other.value)
			if r.Better == Less {
				log = -log
			}
			logs, rounds = append(logs, log), append(rounds, first.round)
		}
	}
	if len(logs) == 0 {
		return Ratio{}, false
	}
	return summarizeRatios(logs, rounds), true
}

// summarizeRatios computes a Ratio from the logarithm of each window's ratio, and from each window's round.
//
// The standard error of a trimmed mean is the standard error of the winsorized values, divided by the share that is kept.
// The windows of one round share their clusters and are not independent, so the error is also estimated from the means of
// the rounds. The larger error counts.
func summarizeRatios(logs []float64, rounds []int) Ratio {
	sorted := slices.Sorted(slices.Values(logs))
	trim := int(math.Round(trimShare * float64(len(sorted))))
	kept := sorted[trim : len(sorted)-trim]
	ratio := Ratio{Mean: math.Exp(mean(kept))}
	if len(logs) < minWindowsForMargin {
		return ratio
	}
	var winsorized, roundMeans []float64
	for _, log := range logs {
		winsorized = append(winsorized, min(max(log, kept[0]), kept[len(kept)-1]))
	}
	for begin, end := 0, 1; end <= len(rounds); end++ {
		if end == len(rounds) || rounds[end] != rounds[begin] {
			roundMeans, begin = append(roundMeans, mean(winsorized[begin:end])), end
		}
	}
	keptShare := float64(len(kept)) / float64(len(logs))
	ratio.Margin = 2 * ratio.Mean * max(standardError(winsorized), standardError(roundMeans)) / keptShare
	return ratio
}

func mean(values []float64) float64 {
	sum := 0.0
	for _, v := range values {
		sum += v
	}
	return sum / float64(len(values))
}

// standardError returns the standard error of the mean of the values, or 0 for a single value.
func standardError(values []float64) float64 {
	if len(values) < 2 {
		return 0
	}
	center, squares, n := mean(values), 0.0, float64(len(values))
	for _, v := range values {
		squares += (v - center) * (v - center)
	}
	return math.Sqrt(squares / (n - 1) / n)
}
