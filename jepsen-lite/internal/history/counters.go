package history

import "strings"

// The kinds of counters. The [Write.Value] of a counter is a decimal number: the value that its
// owner had in memory, plus one.
const (
	// CounterKind is the kind of the counters that clients place and members passivate.
	CounterKind = "counter"
	// AlwaysOnKind is the kind of the counters that the cluster keeps running and rebalances.
	AlwaysOnKind = "always-on"
)

// Passivated is the [Hold.Why] of an activation that its member stopped for being idle, or to make
// room.
const Passivated = "passivated"

// RespondedWith and a count are the [Hold.Why] of an owner that has just acknowledged that count. It
// is no field of its own, because the readers of earlier releases reject unknown fields.
const RespondedWith = "responded with "

// IsCounter reports whether an identity, written as kind/key, is a counter.
func IsCounter(identity string) bool {
	kind, _, ok := strings.Cut(identity, "/")
	return ok && (kind == CounterKind || kind == AlwaysOnKind)
}
