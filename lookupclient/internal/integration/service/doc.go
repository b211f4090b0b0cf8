// Package service has only tests: those of lookupclient/service that need a cluster. They are not in
// that package because `go mod tidy` reads the tests of every package that a program imports, and
// would add the server's dependencies to the program's go.sum. fleet_test.go runs whole services in
// virtual time.
package service
