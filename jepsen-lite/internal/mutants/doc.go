// Package mutants defines variants of berth that each contain one deliberate bug, such as a removed
// safety rule. They show that the fault tests can detect such bugs. Command jepsen-lite/cmd/mutants
// runs them, and seeds.json records the simulation seed that last detected each.
//
//	for _, m := range mutants.All() {
//		err := m.Build(ctx, ".", "berth-mutant")
//		… // run m.Scenario: one of m.Checkers must report a violation
//	}
//
// Mutants are built with go build -overlay, which does not modify the source tree. Each patch
// matches source text exactly. If that text changes, the build fails instead of silently testing
// nothing.
package mutants
