// Package isolation decides which identities and members are at fault when activations fail or
// members die. docs/internals/architecture.md explains the rules.
//
// Its types read no clock, do no I/O and are not safe for concurrent use. The leader passes them
// changes, a view and the time, and proposes the commands that they return. The evidence starts
// empty in each tenure.
//
// docs/failures.md describes what operators see: when blocks stay short, when the count of crashes
// starts again, and when a member becomes unhealthy or healthy.
package isolation
