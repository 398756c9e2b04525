// Package listing reads a paged listing into one slice, for tests and benchmarks.
package listing

import "iter"

// Collect returns the items of all pages, or the first error.
func Collect[T any](pages iter.Seq2[[]T, error]) (items []T, _ error) {
	for page, err := range pages {
		if err != nil {
			return nil, err
		}
		items = append(items, page...)
	}
	return items, nil
}
