// Package paired summarizes the rounds of a benchmark in which several services take turns.
package paired

import "slices"

// Median returns the middle value, or the mean of the two in the middle.
func Median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// MedianRatio returns the median of each round's own ratio. A shared machine's speed drifts, so the
// ratio of two medians could compare a fast round with a slow one.
func MedianRatio(values, peers []float64) float64 {
	var ratios []float64
	for round, value := range values {
		ratios = append(ratios, value/peers[round])
	}
	return Median(ratios)
}
