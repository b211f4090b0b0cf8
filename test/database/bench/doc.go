// Package bench contains only the benchmark of `make bench-app`. It compares one HTTP application on
// berth with the stateless services that a user would write instead, on the same PostgreSQL.
// docs/performance.md has the method and the results.
package bench
