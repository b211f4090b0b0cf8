// Package faultapp implements berth fault app, which tests the user's own service. It starts one
// server and three instances of the service, each with its own proxies to the server and to the
// database. docs/test-your-service.md explains how to use it.
//
// Random kills almost never reveal a fencing bug, because a statement must be in flight for a whole
// takeover. So the experiments in experiments.go hold such statements. survey.go finds them, and cell.go
// crosses them with the rows of package faulttable. runner.go runs those cells: hold.go holds a statement,
// play.go and takeover.go play its fate, and race.go decides what to repeat. Package appcheck judges what
// they record.
//
// A timeout only decides whether an experiment has missed its risk, and never causes a violation.
package faultapp
