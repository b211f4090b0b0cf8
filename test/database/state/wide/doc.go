// Package wide contains the benchmark of `make bench-wide`. It times each feature through each interface
// that users call, and prints each cost beside its floor, the worst first. A floor is a simpler way to
// do the least that the feature must do. docs/internals/benchmarks.md has the method and the results.
package wide
