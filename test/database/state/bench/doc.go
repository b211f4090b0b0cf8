// Package bench contains the benchmarks of `make bench-state` and `make bench-jobs`. The first
// compares services that use berth-state behind agents with stateless ones that lock the row, in Express
// and in FastAPI. The second measures jobs and messages, and compares them with graphile-worker and River.
// docs/internals/benchmarks.md has the method, and docs/performance.md the results.
package bench
