package failover

import (
	"cmp"
	"slices"
)

// Opinion is what one voter reports about the leader of a term, and about its own log.
type Opinion struct {
	Server string
	// Suspects is true if the voter considers the leader failed.
	Suspects bool
	// LastTerm and LastIndex identify the last entry of its log.
	LastTerm, LastIndex uint64
	// Tests is false if the voter is too old to check its leader. TestFailed is true if the leader has
	// failed its last check.
	Tests, TestFailed bool
}

// bestLog returns the server for which all others in the list would vote. The lowest name breaks a
// tie. The list must not be empty.
func bestLog(list []Opinion) string {
	return slices.MaxFunc(list, func(a, b Opinion) int {
		return cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.LastIndex, b.LastIndex), cmp.Compare(b.Server, a.Server))
	}).Server
}

// isBystander reports whether the voter is too old to notice a stall. The leader has reported that
// itself, so no bad path can explain it, and the voter need not agree.
func (o Opinion) isBystander(why cause) bool { return why == stall && !o.Tests && !o.Suspects }

// agreeOnFailure reports whether the voters that responded are a majority, and the leader works for
// none of them.
func agreeOnFailure(list []Opinion, voters int, why cause) bool {
	objects := func(o Opinion) bool { return !o.Suspects && !o.TestFailed && !o.isBystander(why) }
	return len(list) >= majority(voters) && !slices.ContainsFunc(list, objects)
}

// chooseCandidate returns the server that should start an election, given the opinions of those
// voters that responded. It returns "" unless they are a majority and all but the bystanders suspect
// the leader.
func chooseCandidate(list []Opinion, voters int, why cause) string {
	active := slices.DeleteFunc(slices.Clone(list), func(o Opinion) bool { return o.isBystander(why) })
	if len(list) < majority(voters) || len(active) == 0 || slices.ContainsFunc(active, func(o Opinion) bool { return !o.Suspects }) {
		return ""
	}
	return bestLog(active)
}

func majority(voters int) int { return voters/2 + 1 }
