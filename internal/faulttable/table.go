// Package faulttable has the faults that berth fault app applies to each statement of a service.
// Package faultapp runs them, and package appcheck takes its advice from them.
//
// The table omits the combinations that can do no harm of their own. A statement that is late while
// nothing happens is only slow, and a read or a deactivation has no change that could be lost or doubled.
//
// The test of this package has a model of the stores that users write. For each single deviation from
// the manual's rules that can lose, double or hide a write, it requires a row, or a reason for none.
package faulttable

import "slices"

// Phase is the part of a key's life in which the service sends a statement.
type Phase string

// The phases. Before a ReadLoad, the key has left its owner, changed and returned.
const (
	Write        Phase = "a write"
	FirstWrite   Phase = "a key's first write"
	Load         Phase = "a load"
	FirstLoad    Phase = "a new key's load"
	ReadLoad     Phase = "a read's load"
	Read         Phase = "a read"
	Deactivation Phase = "a deactivation"
)

// Fate is what happens to the statement.
type Fate string

// The fates.
const (
	Late         Fate = "is late"
	LateBroken   Fate = "outlives its connection"
	Discarded    Fate = "is discarded"
	ResponseLost Fate = "loses its response"
	ResponseLate Fate = "gets its response late"
)

// BreaksConnection reports whether the sender gets an error.
func (f Fate) BreaksConnection() bool { return f != Late && f != ResponseLate }

// Meanwhile is what else happens to the key.
type Meanwhile string

// The requests that wait have reached the owner before the statement meets its fate. Those that
// follow start after the connection has broken. With Reload, the owner loads the key again, and the
// statement arrives just before its counterpart in the next write.
//
// In a service that checks a version, a write fails on a bad copy, and so repairs it before a read sees
// it. That is why the new owner does not write with ReadTakeover.
const (
	Nothing      Meanwhile = ""
	WritesWait   Meanwhile = " while writes wait"
	WritesFollow Meanwhile = " and writes follow"
	WriteFollows Meanwhile = " and one write follows"
	WritePasses  Meanwhile = " while a write passes"
	ReadWaits    Meanwhile = " while a read waits"
	Reload       Meanwhile = " and arrives after a reload"
	Takeover     Meanwhile = " during a takeover"
	ReadTakeover Meanwhile = " while a new owner only reads"
)

// Row is a fault for each statement of a phase.
type Row struct {
	Phase     Phase
	Fate      Fate
	Meanwhile Meanwhile
	// Experiment is the entry of --faults that runs the row.
	Experiment string
	// Advice is the usual cause of a write that is lost in this row.
	Advice string
}

// String describes the fault. Histories have this text, so that their advice depends on it.
func (r *Row) String() string {
	return "a statement of " + string(r.Phase) + " " + string(r.Fate) + string(r.Meanwhile)
}

// Step returns the line that marks the row in the story of a key.
func (r *Row) Step() string { return "the fault: " + r.String() }

// HasTakeover reports whether the sender of the statement loses its lease.
func (r *Row) HasTakeover() bool { return r.Meanwhile == Takeover || r.Meanwhile == ReadTakeover }

// HasGates reports whether the statement also arrives between those of the new owner's load. Only a
// write has a change that a load could miss.
func (r *Row) HasGates() bool {
	return r.HasTakeover() && r.Fate == Late && (r.Phase == Write || r.Phase == FirstWrite)
}

// ReadsCopy is for a service whose reads send statements. Such a read may save the copy, and so repair
// the stored value. The result has an entry for each key that a statement needs, which is true if the
// owner's copy is read before the stored value.
func (r *Row) ReadsCopy() []bool {
	switch {
	case r.Meanwhile == Nothing:
		return []bool{true, false}
	case r.Meanwhile == Takeover, r.Fate == LateBroken:
		return []bool{false} // the statement follows newer writes, and damages only the stored value
	}
	return []bool{true}
}

const (
	checkBoth = "Check the epoch and a version in the statement that writes."
	dropCopy  = "After a failed write, drop the copy and fail the request."

	claimFirst = "The previous owner's write succeeds after the new owner has loaded, or its rejection is ignored. " +
		"Store the epoch before or with each load, check it in the statement that writes, and fail the request if no row has changed. " +
		"A save in a hook needs that check too, and a read must wait for the load."
	claimForReads = "Store the epoch before or with each load, also in a read, and check it in the statement that writes. " +
		"A version does not replace the epoch. A write that matches no row has failed."
	claimNewKey = "The previous owner creates a key after the new owner has found none. " +
		"Claim a key that has no row yet, or keep no copy of it. " + claimForReads
	// Without hooks, a late load is followed by its write, so this names the mistakes of both.
	lateClaim = "The previous owner ignores the rejection of its claim or of the write that follows, or its claim lowers the epoch. " +
		"A write that matches no row has failed. Fail a load if the stored epoch is larger, and write with the request's epoch, not the row's."
	resentUnchecked = "The previous owner or its driver resends or undoes a write without its check, as MULTI without WATCH. " +
		checkBoth + " " + dropCopy
	keepNoCopy = "The service uses a copy although its load has failed or is still running, or takes an error for a missing key. " +
		"Let all requests wait for the load, and keep a copy only if it has succeeded."
	loadSaves = "A load saves the value that it has read, as an ORM's save() does, or resets the version. " +
		"Let the claim change only the epoch."
	createErases = "A load creates the key's row, and overwrites one that exists by then. Insert the row only if it is missing."
	readSaves    = "A read saves its copy, as an ORM's save() does. Update only the columns that it changes. Or: " + checkBoth
	hookSaves    = "A deactivation saves its copy without a check. " + checkBoth
)

// Rows has the faults in the order in which an experiment runs them. The simple ones are first,
// because their violations have fewer possible causes.
var Rows = []*Row{
	{Write, Late, WritesWait, "concurrent", "Two requests for one key interleave, or a write is acknowledged before it is stored. " +
		"Take one lock for each key around its loads and writes, and respond after the commit."},
	{ReadLoad, ResponseLate, WritePasses, "concurrent", "A read loads the key without its lock, and replaces a newer copy. " +
		"Take the key's lock in reads too, before the load."},
	{Write, ResponseLate, WritePasses, "concurrent", "A write changes the copy without the key's lock, and replaces a newer one. " +
		"Keep the lock until the copy has changed. A version protects only the row."},

	{Write, Discarded, Nothing, "reset", "The service acknowledges or shows a write that has not committed. " +
		"Change the copy and respond only after the commit. " + dropCopy},
	{Write, ResponseLost, Nothing, "reset", "The service undoes a write that seemed to fail, but is stored. " + dropCopy},
	{Write, Discarded, WritesWait, "reset", "A request that waits behind a failed write uses what that has left in memory. " +
		"Look up the copy only after you have the lock, and load again if there is none. " + dropCopy},
	{Write, ResponseLost, WritesWait, "reset", "A write that seemed to fail is stored, and the next one starts from the old copy. " +
		dropCopy + " A write that matches no row has failed too."},
	{Write, LateBroken, WritesFollow, "reset", "A write that seemed to fail arrives late, and overwrites newer ones. " + checkBoth},
	{Write, LateBroken, WritesWait, "reset", "A write that seemed to fail arrives late, and overwrites those that waited behind it. " +
		"They keep their epoch even if the activation stops, so check a version too."},
	{Write, LateBroken, WriteFollows, "reset", "A write that seemed to fail arrives late, and its version matches again. " +
		"Let the claim change only the epoch, and never reset the version."},
	{Write, LateBroken, Reload, "reset", "A write that seemed to fail arrives late and takes the next version, " +
		"and the service acknowledges the write that conflicts with it. A write that matches no row has failed. " + dropCopy},

	{FirstWrite, Discarded, Nothing, "reset", "The service ignores an error while it creates a key. " + dropCopy},
	{FirstWrite, Discarded, WritesFollow, "reset", "The service assumes that a key exists although its first write has failed. " + dropCopy},
	{FirstWrite, ResponseLost, WritesFollow, "reset", "A key's first write seemed to fail, but has created the key. " + dropCopy},
	{FirstWrite, LateBroken, WritesFollow, "reset", "A key's first write arrives late, and overwrites newer ones. " +
		"Create the row in the claim, and check the epoch and a version in the first write too."},
	{FirstWrite, LateBroken, Reload, "reset", "A key's first write arrives late, " +
		"and the service acknowledges the write that conflicts with it. A write that inserts or matches no row has failed. " + dropCopy},

	{Load, Discarded, WritesFollow, "reset", keepNoCopy},
	{Load, Discarded, ReadWaits, "reset", keepNoCopy},
	{Load, ResponseLost, WritesFollow, "reset", "A claim that runs twice has another result. Accept an equal epoch, and return the value."},
	{Load, LateBroken, WritesFollow, "reset", loadSaves},
	{ReadLoad, Discarded, Nothing, "reset", "A read shows an empty or an old copy although its load has failed. " +
		"Fail the read, and keep a copy only from a load that has succeeded under this epoch."},
	{FirstLoad, LateBroken, WritesFollow, "reset", createErases},
	{Read, LateBroken, WritesFollow, "reset", readSaves},
	{Deactivation, LateBroken, WritesFollow, "reset", hookSaves},

	// Each round of these waits for a lease to expire, so partition repeats only the first.
	{Write, Late, Takeover, "partition", claimFirst},
	{Write, Late, Takeover, "freeze", claimFirst},
	{FirstWrite, Late, Takeover, "freeze", "The previous owner makes a key's first write after the new owner has loaded, " +
		"or its rejection is ignored. Store the epoch before or with each load, also for a key that has no row yet. " +
		"Check it in the first write, and fail the request if no row has changed."},
	{Load, Late, Takeover, "freeze", lateClaim + " Or: " + loadSaves},
	{FirstLoad, Late, Takeover, "freeze", lateClaim + " Or: " + createErases},
	{Read, Late, Takeover, "freeze", readSaves},
	{Deactivation, Late, Takeover, "freeze", hookSaves},
	{Write, Late, ReadTakeover, "freeze", "The previous owner's write is acknowledged after the new owner has loaded. " + claimForReads},
	{FirstWrite, Late, ReadTakeover, "freeze", claimNewKey},
	{FirstLoad, Late, ReadTakeover, "freeze", claimNewKey},
	{Write, Discarded, Takeover, "freeze", resentUnchecked},
	{FirstWrite, Discarded, Takeover, "freeze", resentUnchecked},
}

// Of returns the rows of an experiment.
func Of(experiment string) []*Row {
	return slices.DeleteFunc(slices.Clone(Rows), func(r *Row) bool { return r.Experiment != experiment })
}

// ForStep returns the row that a step of a history marks, or nil.
func ForStep(text string) *Row {
	if i := slices.IndexFunc(Rows, func(r *Row) bool { return r.Step() == text }); i >= 0 {
		return Rows[i]
	}
	return nil
}
