// Package knownbugs has a bug for each row of the table of faults. TestCells in test/database/faultapp
// runs them in real services, and the test of package faulttable predicts the same results with its model.
package knownbugs

import table "github.com/berth/berth/internal/faulttable"

// Fault identifies a row of the table.
type Fault struct {
	Experiment string
	Phase      table.Phase
	Fate       table.Fate
	Meanwhile  table.Meanwhile
}

// FaultOf returns the identity of a row.
func FaultOf(r *table.Row) Fault { return Fault{r.Experiment, r.Phase, r.Fate, r.Meanwhile} }

// Bug passes all earlier rows of its experiment, and must fail in this one.
type Bug struct {
	Fault
	// Shape and Name are the flags of test/database/faultapp/shapes, unless Shape is [Tally].
	Shape, Name string
}

// Tally is a service behind the agent. Unlike a frozen Go service, it can send further statements
// during a takeover, and acknowledge their write.
const Tally = "tally"

// All has the bugs in the order of the table.
var All = []Bug{
	{Fault{"concurrent", table.Write, table.Late, table.WritesWait}, "autocommit", "no-queue"},
	{Fault{"concurrent", table.ReadLoad, table.ResponseLate, table.WritePasses}, "version", "read-unlocked"},
	{Fault{"concurrent", table.Write, table.ResponseLate, table.WritePasses}, "version", "no-queue"},
	{Fault{"reset", table.Write, table.Discarded, table.Nothing}, "prepared", "commit-ignored"},
	{Fault{"reset", table.Write, table.ResponseLost, table.Nothing}, "resend", "repeat-change"},
	{Fault{"reset", table.Write, table.Discarded, table.WritesWait}, "autocommit", "waiter-skips-load"},
	{Fault{"reset", table.Write, table.ResponseLost, table.WritesWait}, "version", "conflict-ignored"},
	{Fault{"reset", table.Write, table.LateBroken, table.WritesFollow}, "hook", "no-fence"},
	{Fault{"reset", table.Write, table.LateBroken, table.WritesWait}, "autocommit", "stop-only"},
	{Fault{"reset", table.Write, table.LateBroken, table.WriteFollows}, "version", "claim-resets-version"},
	{Fault{"reset", table.Write, table.LateBroken, table.Reload}, "version", "resend-assumed"},
	{Fault{"reset", table.FirstWrite, table.Discarded, table.Nothing}, "autocommit", "create-error-ignored"},
	{Fault{"reset", table.FirstWrite, table.Discarded, table.WritesFollow}, "version", "exists-assumed"},
	// This shape is a set, and resend is a counter.
	{Fault{"reset", table.FirstWrite, table.ResponseLost, table.WritesFollow}, "version", "repeat-first-change"},
	{Fault{"reset", table.FirstWrite, table.LateBroken, table.WritesFollow}, "autocommit", "first-write-unfenced"},
	{Fault{"reset", table.FirstWrite, table.LateBroken, table.Reload}, "version", "first-resend-assumed"},
	{Fault{"reset", table.Load, table.Discarded, table.WritesFollow}, "escaped", "blank-copy"},
	{Fault{"reset", table.Load, table.Discarded, table.ReadWaits}, "bigint", "read-during-load"},
	{Fault{"reset", table.Load, table.ResponseLost, table.WritesFollow}, "autocommit", "strict-claim"},
	{Fault{"reset", table.Load, table.LateBroken, table.WritesFollow}, "autocommit", "load-saves"},
	{Fault{"reset", table.ReadLoad, table.Discarded, table.Nothing}, "version", "old-copy-after-error"},
	{Fault{"reset", table.FirstLoad, table.LateBroken, table.WritesFollow}, "autocommit", "create-overwrites"},
	{Fault{"reset", table.Read, table.LateBroken, table.WritesFollow}, "autocommit", "read-saves"},
	{Fault{"reset", table.Deactivation, table.LateBroken, table.WritesFollow}, "autocommit", "hook-unfenced"},
	{Fault{"partition", table.Write, table.Late, table.Takeover}, "autocommit", "load-before-claim"},
	// A bug that needs a gate also fails where the new owner only reads, so these two need none.
	{Fault{"freeze", table.Write, table.Late, table.Takeover}, "autocommit", "no-fence"},
	{Fault{"freeze", table.FirstWrite, table.Late, table.Takeover}, "transaction", "first-write-unfenced"},
	// A broken connection rolls these four back, so reset cannot find them.
	{Fault{"freeze", table.Load, table.Late, table.Takeover}, "transaction", "load-saves"},
	{Fault{"freeze", table.FirstLoad, table.Late, table.Takeover}, "transaction", "create-overwrites"},
	{Fault{"freeze", table.Read, table.Late, table.Takeover}, "transaction", "read-saves"},
	{Fault{"freeze", table.Deactivation, table.Late, table.Takeover}, "transaction", "hook-unfenced"},
	{Fault{"freeze", table.Write, table.Late, table.ReadTakeover}, "version", "later-write-unfenced"},
	{Fault{"freeze", table.FirstWrite, table.Late, table.ReadTakeover}, "version", "first-write-unfenced"},
	{Fault{"freeze", table.FirstLoad, table.Late, table.ReadTakeover}, Tally, "read-skips-new-key"},
	{Fault{"freeze", table.Write, table.Discarded, table.Takeover}, "version", "retry-unchecked"},
	{Fault{"freeze", table.FirstWrite, table.Discarded, table.Takeover}, "version", "first-retry-unchecked"},
}
