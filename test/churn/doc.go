// Package churn tests that a process holds only what its present work needs, whatever its history.
//
// Two servers and one member stay, while other members, callers, keys, locks and servers come and go in
// virtual time. The test counts the survivors' tables, goroutines and connections after one history, and
// again after ten times as much. To run a longer history:
//
//	go test -v ./test/churn -rounds 30
package churn
