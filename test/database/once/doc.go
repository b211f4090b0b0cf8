// Package once tests sqlstate.Once with real processes on PostgreSQL, whose callers retry through
// kills, freezes and failed writes.
package once
