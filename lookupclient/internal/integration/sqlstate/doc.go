// Package sqlstate has only tests: those of lookupclient/sqlstate that need a cluster. They are not
// in that package because `go mod tidy` reads the tests of every package that a program imports, and
// would add the server's dependencies to the program's go.sum. test/database has the tests with real
// databases.
package sqlstate
