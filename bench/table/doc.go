// Package table collects the measurements of all rounds, and writes the results as Markdown and JSON.
//
// Each figure is the median of all windows of all rounds. A figure's ratio says how many times better the first column is.
// A ratio above 1 always means that the first column wins, whether higher or lower values are better.
package table
