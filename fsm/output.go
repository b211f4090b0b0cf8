package fsm

import (
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// Output is the outcome of applying one log entry.
type Output struct {
	// Index and Term are the entry's position in the log.
	Index, Term uint64
	// Time is the replicated clock after the entry, in Unix milliseconds.
	Time uint64
	// Barrier is the barrier after the entry.
	Barrier uint64
	// Started indicates that the entry was a [Start]: Server's tenure in Term begins.
	Started bool
	// FormerReadLease is set for a Start. It is the longest read lease that a previous leader may
	// have granted, in nanoseconds.
	FormerReadLease uint64
	Server          string
	// WrongTerm indicates that the batch was proposed for a different term and had no effect. Every
	// result then has the verdict WrongTerm.
	WrongTerm bool
	// Results holds the result of each command, in order. The caller owns the slice.
	Results []Result
	// Changes lists the state changes in order, if Machine.Observed is set. The caller owns the
	// slice, and may recycle it with [Machine.Reuse].
	Changes []Change
}

// Result is the result of one command.
type Result struct {
	// Verdict is the result code.
	Verdict placement.Verdict
	// Entry is the resulting placement, for a command on an identity.
	Entry placement.Entry
	// Owner is the member that owns Entry. It is nil if there is none, or if the result is a
	// retained one whose owner is gone. For a denied Join, it is the incarnation that has the name.
	// It must not be modified.
	Owner *placement.Member
	// Incarnation is the incarnation that a Join created.
	Incarnation placement.Incarnation
	// Session is the session that an OpenSession created.
	Session placement.SessionID
	// Token is the token of the claim that a lock command affected. Queued indicates that an
	// AcquireLock is waiting. A retained result describes the time of the first attempt: the claim
	// may have been granted or removed since. For a SetAlarm, Token is the alarm's version.
	Token  placement.Epoch
	Queued bool
	// Index is the log index at which the command was applied. If Remembered is set, it is the
	// index of the original attempt.
	Index uint64
	// Remembered indicates that the request was a duplicate, and this is its retained result.
	Remembered bool
}

// ChangeType is the type of a [Change].
type ChangeType uint8

// The change types. Their comments refer to the fields of [Change].
const (
	// PlacementChanged means that Identity now has Entry.
	PlacementChanged ChangeType = iota + 1
	// MemberJoined means that Member is a new incarnation.
	MemberJoined
	// MemberChanged means that Member's state, drain settings, cordon or unhealthy kinds changed.
	MemberChanged
	// MemberEnded means that Member is no longer alive. All its placements count as removed at this
	// index.
	MemberEnded
	// RemovalsCompleted means that the barrier passed at least one removal. All removals up to the
	// view's barrier are now complete.
	RemovalsCompleted

	// SessionOpened means that Session was opened.
	SessionOpened
	// SessionEnded means that Session was closed or expired. The changes to its locks precede this
	// one.
	SessionEnded
	// LockQueued means that the claim is waiting for the lock.
	LockQueued
	// LockGranted means that the claim holds the lock.
	LockGranted
	// LockReleased means that the claim was removed, because it was released or its lock-delay
	// elapsed.
	LockReleased
	// LockLost means that the claim was taken from its session. If it held the lock and has a
	// delay, it remains with Claim.Lost set. Otherwise it was removed.
	LockLost

	// KindChanged means that a SetKind changed or registered the kind in Identity.Kind.
	KindChanged
	// BlockAdded means that Block was added to the block list, or updated.
	BlockAdded
	// BlockRemoved means that Block was removed from the block list. The cause is NoCause if it
	// expired.
	BlockRemoved
	// RetryThrottled means that Identity crashed Block.Crashes times in a row and cannot be placed
	// until Block expires. It directly follows the BlockAdded of that block, which follows the
	// PlacementChanged that ended the crashed placement.
	RetryThrottled
)

// Change is one change to the state. The values that its pointers refer to must not be modified.
type Change struct {
	Type ChangeType
	// Cause is the type of the command that made the change, or NoCause for RemovalsCompleted.
	// Position is the command's position in its entry, and Request is its request ID, if any.
	Cause    Cause
	Position int
	Request  snapshot.RequestID
	// Caller is the command's authenticated caller, if any.
	Caller string
	// For PlacementChanged, Before and Entry are the effective entries of Identity before and
	// after. KindChanged sets only Identity.Kind. RetryThrottled sets Identity, and sets Before to
	// the entry that crashed.
	Identity      placement.Identity
	Before, Entry placement.Entry
	// Cut is set if the change replaces a Pending entry whose owner, Former, ended earlier in the
	// same log entry. It is that Pending entry, of which the published view has no trace.
	Cut *placement.Entry
	// Failed is the failure that ended Before, if a Fail or a Release reported one.
	Failed *placement.Failure
	// Member is set for member changes, and for PlacementChanged if Entry has an owner. Former is
	// the owner of the previous placement, if the change ended one. For RetryThrottled it is the
	// owner of the placement that crashed.
	Member, Former *placement.Member
	// Session is set for session and lock changes. Lock is set for lock changes.
	Session placement.SessionID
	Lock    *LockClaim
	// Block is set for block list changes and for RetryThrottled.
	Block *BlockChange
	// Settings is set for KindChanged.
	Settings *SettingsChange
	// Health is set for a MemberChanged that changed the member's unhealthy kinds.
	Health *HealthChange
}

// SettingsChange holds a kind's settings before and after a [SetKind].
type SettingsChange struct {
	Before, After placement.KindSettings
	// Created indicates that the kind did not exist. Before then holds the defaults.
	Created bool
}

// HealthChange names the kind for which a member became healthy or unhealthy.
type HealthChange struct {
	Kind    string
	Healthy bool
}

// BlockChange is a block list entry that was added or removed.
type BlockChange struct {
	snapshot.Block
	// Placements is the number of placements that an added block evicts: those of the member's
	// current incarnation, or the identity's own. A block releases no locks, because sessions are
	// not tied to members.
	Placements uint32
	// Crashes is the number of consecutive crashes that caused an added crash-loop block. It is
	// zero for other blocks and for removals.
	Crashes uint32
}

// LockClaim is a claim and the name of its lock.
type LockClaim struct {
	Name  string
	Claim placement.Claim
}
