// Package faultapp tests berth fault app on PostgreSQL, MariaDB and Redis, with services that have
// deliberate bugs, and with the examples.
//
// TestShapes crosses bugs with the ways in which services talk to their databases. TestCells has a bug
// for each row of the table of faults. TestServices adds the examples, Redis and the agent.
// TEST_SEED selects a sample of each, and TEST_LONG=1 runs them all.
// docs/internals/fault-app.md has the commands that measure the detection rates.
package faultapp
