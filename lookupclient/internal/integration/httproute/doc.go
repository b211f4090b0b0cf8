// Package httproute has only tests: those of lookupclient/httproute that need a cluster. They are not
// in that package because `go mod tidy` reads the tests of every package that a program imports, and
// would add the server's dependencies to the program's go.sum. service_test.go starts the members.
package httproute
