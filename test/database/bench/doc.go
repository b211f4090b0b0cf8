// Package bench contains the benchmark of `make bench-app`. It compares one HTTP application on
// berth with the stateless services that a user would write instead, on the same PostgreSQL.
// Its only test runs that application behind a load balancer that learns the owners.
// docs/internals/benchmarks.md has the method, and docs/performance.md the results.
package bench
