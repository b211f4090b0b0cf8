// Package bench contains the benchmarks of `make bench-app` and `make bench-burst` for Go. They compare one
// HTTP application on berth with the stateless services that a user would write instead,
// on the same PostgreSQL or MySQL.
// Its tests run that application behind a load balancer that learns the owners, and through a hand-over.
// docs/internals/benchmarks.md has the method, and docs/performance.md the results.
package bench
