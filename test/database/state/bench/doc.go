// Package bench contains the benchmarks of `make bench-state`, `make bench-burst` and `make bench-jobs`.
// The first two compare services that use berth-state behind agents with stateless ones that lock the
// row, in Express and in FastAPI. The third measures jobs and messages, and compares them with
// graphile-worker, River and the last release.
// docs/internals/benchmarks.md has the method, and docs/performance.md the results.
package bench
