// Package fleet tests how evenly berth spreads identities over many members, and how often it
// restarts them. It runs real servers and members in virtual time, so its figures are counts that do
// not depend on the machine's speed.
//
// A share is what a member would own in an even fleet, by its weight. To see the figures:
//
//	go test -v ./test/fleet -members 12 -seeds 5
package fleet
