package snapshot

import (
	"fmt"

	"github.com/zeebo/xxh3"

	"github.com/berth/berth/placement"
)

// Digest is a hash of a view's logical content. Replicas that applied the same log have the same
// digest at the same index, regardless of their memory layout. It is a sum over the records that
// each change updates incrementally. It detects accidental divergence and is not cryptographic.
type Digest uint64

// String returns the digest as 16 hexadecimal digits.
func (d Digest) String() string { return fmt.Sprintf("%016x", uint64(d)) }

// Digest returns the incrementally maintained digest. Its cost does not depend on the number of
// placements.
func (v *View) Digest() Digest {
	return v.digest(digestSums{
		records: v.recordsDigest, locks: v.lockTables.digest, blocks: v.blocks.digest, moves: v.moves.digest,
		marks: v.timeline.digest, crashes: v.crashes.digest, kept: v.kept.digest, alarms: v.alarms.digest,
		revocations: v.revocations.digest,
	})
}

// An optional part of the state is mixed in only if it is present. These constants keep two such parts
// with equal numbers from having the same digest. Their values are arbitrary, but must never change,
// because snapshots store the digest, and servers of different releases compare it.
const (
	// Of a table's size.
	shiftMoves = 32
	shiftMarks = 48
	tagCrashes = 1 << 40
	tagKept    = 50 << 40
	tagAlarms  = 60 << 40
	tagRevoked = 70 << 40

	// Of a kind.
	tagAwaitsMembers = 51
	tagMinMembers    = 50 << 40
	tagRebalance     = 60
	tagRebalanceBy   = 61
	tagKindTable     = 70

	// Of a member.
	tagDrained   = 1
	tagDrainRate = 1 << 32
	tagCordoned  = 40 << 40

	// Of a placement.
	tagDraining = 1 << 24
)

// digestSums holds the sum of the entries' digests for each large table.
type digestSums struct{ records, locks, blocks, moves, marks, crashes, kept, alarms, revocations uint64 }

// RecomputeDigest computes the digest from scratch. A result that differs from [View.Digest]
// indicates memory corruption or a bug.
func (v *View) RecomputeDigest() Digest {
	var sum digestSums
	for b := range v.Blocks() {
		sum.blocks += b.digest()
	}
	for m := range v.Moves() {
		sum.moves += m.digest()
	}
	for c := range v.Crashes() {
		sum.crashes += c.digest()
	}
	for k := range v.KeptAfter("") {
		sum.kept += k.digest()
	}
	for a := range v.Alarms() {
		sum.alarms += a.digest()
	}
	for id := range v.Revoked() {
		sum.revocations += revocationDigest(id)
	}
	for r := range v.storedRecords() {
		s := r.value()
		if v.isGarbage(s) {
			continue
		}
		k := r.key()
		sum.records += v.recordDigest(k.hash(v.table.seed), s)
	}
	sum.locks, sum.marks = v.sumLocks(), v.sumMarks()
	return v.digest(sum)
}

// isGarbage reports whether a record is no longer visible and is waiting to be collected.
func (v *View) isGarbage(s recordValue) bool {
	if s.phase() == placement.Tombstone {
		return s.number <= v.Barrier
	}
	return v.slots.at(s.slot()).hidden
}

// recordDigest returns one record's contribution to the digest.
func (v *View) recordDigest(hash uint64, s recordValue) uint64 {
	x := uint64(s.phase()) | uint64(s.attempt())<<8 | uint64(s.reason())<<16
	if s.draining() {
		x |= tagDraining
	}
	owner := placement.Incarnation(0)
	if s.phase() != placement.Tombstone {
		owner = v.slots.at(s.slot()).member.Incarnation
	}
	return fold(fold(fold(hash, x), uint64(owner)), s.number)
}

// fold mixes y into x with the splitmix64 finalizer.
func fold(x, y uint64) uint64 {
	z := x + (y+1)*0x9e3779b97f4a7c15
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

func foldText(x uint64, s string) uint64 { return fold(x, xxh3.HashString(s)) }

// foldCaller mixes in a caller's name. A record without one has the same digest at every feature
// level.
func foldCaller(x uint64, name string) uint64 {
	if name == "" {
		return x
	}
	return foldText(x, name)
}

func (v *View) digest(sum digestSums) Digest {
	x := fold(v.Index, v.Term)
	x = fold(fold(x, v.Time), v.Barrier)
	x = v.Cluster.fold(x)
	x = fold(x, sum.records)
	x = fold(x, v.membersDigest())
	for _, name := range v.kindNames {
		x = foldText(x, name)
	}
	for name, s := range v.settings.all() {
		x = fold(foldText(foldText(x, name), s.Strategy), uint64(s.Attempts))
		x = foldSettings(x, &s)
		if v.AwaitsMembers(name) {
			x = fold(x, tagAwaitsMembers)
		}
	}
	for name, t := range v.KindTables() {
		x = t.fold(foldText(fold(x, tagKindTable), name))
	}
	for s := range v.Servers() {
		x = s.fold(x)
	}
	x = fold(fold(fold(x, v.results.discardedIndex), uint64(v.results.count)), v.results.digest)
	x = v.foldLocks(x, sum.locks)
	// Empty tables are left out, so that snapshots written before these tables existed keep their
	// digest.
	if n := v.BlockCount(); n > 0 {
		x = fold(fold(x, uint64(n)), sum.blocks)
	}
	if n := v.MoveCount(); n > 0 {
		x = fold(fold(x, uint64(n)<<shiftMoves), sum.moves)
	}
	if n := len(v.timeline.marks); n > 0 {
		x = fold(fold(x, uint64(n)<<shiftMarks), sum.marks)
	}
	if n := v.CrashCount(); n > 0 {
		x = fold(fold(x, uint64(n)|tagCrashes), sum.crashes)
	}
	if n := v.KeptCount(); n > 0 {
		x = fold(fold(x, uint64(n)|tagKept), sum.kept)
	}
	if n := v.AlarmCount(); n > 0 {
		x = fold(fold(x, uint64(n)|tagAlarms), sum.alarms)
	}
	if n := v.RevokedCount(); n > 0 {
		x = fold(fold(x, uint64(n)|tagRevoked), sum.revocations)
	}
	return Digest(x)
}

// foldSettings mixes in a kind's settings other than strategy and attempts, unless they all have
// default values.
func foldSettings(x uint64, s *placement.KindSettings) uint64 {
	if plain := (placement.KindSettings{Strategy: s.Strategy, Attempts: s.Attempts, Settle: placement.SettleOnConfirm}); *s == plain {
		return x
	}
	x = fold(fold(x, uint64(s.Settle)), uint64(s.MemberCapacity)<<32|uint64(s.ConfirmMs))
	if s.MinMembers != 0 {
		x = fold(x, uint64(s.MinMembers)|tagMinMembers)
	}
	if s.Rebalance {
		x = fold(x, tagRebalance)
	}
	if s.RebalanceBy != "" {
		x = foldText(fold(x, tagRebalanceBy), string(s.RebalanceBy))
	}
	for _, l := range s.Required() {
		x = foldText(foldText(x, l.Name), l.Value)
	}
	return x
}

func (c *Cluster) fold(x uint64) uint64 {
	x = fold(foldText(x, c.ID), c.Seed)
	x = fold(fold(x, uint64(c.Generation)), c.EpochBase)
	x = foldRebalancer(x, c.Rebalancer)
	if c.ServerSettings != "" { // a state without them has the digest of earlier versions
		x = foldText(x, c.ServerSettings)
	}
	if c.DefaultStrategy != "" {
		x = foldText(x, c.DefaultStrategy)
	}
	return fold(fold(fold(x, uint64(c.FeatureLevel)), c.MaxReadLease), c.MaxMemberTTL)
}

func (s *Server) fold(x uint64) uint64 {
	for _, t := range []string{s.Name, s.Incarnation, s.RaftAddress, s.GRPCAddress, s.HTTPAddress, s.Version} {
		x = foldText(x, t)
	}
	if s.Certificate != "" || s.PreviousCertificate != "" {
		x = foldText(foldText(x, string(s.Certificate)), string(s.PreviousCertificate))
	}
	if s.Removed {
		x++
	}
	return fold(x, uint64(s.FeatureLevel))
}

// membersDigest uses a sum because replicas number their slots differently.
func (v *View) membersDigest() (sum uint64) {
	for m := range v.Members() {
		x := fold(foldText(uint64(m.Incarnation), string(m.ID)), uint64(m.State)<<56|m.Ended)
		x = fold(foldText(x, m.Address), uint64(m.Weight)<<32|uint64(m.Capacity))
		for _, k := range m.Kinds {
			x = foldText(x, k)
		}
		for _, l := range m.Labels {
			x = foldText(foldText(x, l.Name), l.Value)
		}
		if m.Drained {
			x = fold(x, tagDrained)
		}
		if m.DrainRate != 0 {
			x = fold(x, tagDrainRate|uint64(m.DrainRate))
		}
		if m.Cordoned {
			x = fold(x, tagCordoned)
		}
		for _, k := range m.Unhealthy {
			x = fold(foldText(x, k.Kind), uint64(k.Health))
		}
		sum += foldCaller(x, m.Caller)
	}
	return sum
}
