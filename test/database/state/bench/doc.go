// Package bench contains the benchmark of `make bench-state`. It compares services that use berth-state
// behind agents with stateless ones that lock the row, in Express and in FastAPI.
// docs/internals/benchmarks.md has the method, and docs/performance.md the results.
package bench
