// Package faultapp implements berth fault app, which tests the user's own service. It starts one
// server and three instances of the service, each with its own proxies to the server and to the
// database. docs/test-your-service.md explains how to use it.
//
// Random kills almost never reveal a fencing bug, because a statement must be in flight for a whole
// takeover. So the experiments are scripts that hold such a statement. Start with experiments.go,
// reset.go and takeover.go. Their steps are in steps.go and hold.go, survey.go finds the statements to
// hold, and package appcheck judges what they record.
//
// A timeout only decides whether an experiment has missed its risk, and never causes a violation.
package faultapp
