package lease

import (
	"fmt"
	"strings"

	"github.com/berth/berth/placement"
)

// The model of member leases has three servers and members that host one identity, X. It uses this
// package's code for the leader's table and the member's lease, and a placement.Entry for X. Raft
// and time are modeled as for read leases. There are no read leases and no barrier: a removed X is
// free immediately, which allows more behaviors than the full protocol does.
//
// A member holds X if its placement was confirmed, it has not stopped, and its lease is valid on
// its own clock. The invariants are that a member that holds X is its owner, with the same epoch,
// in the latest committed state (so there is at most one), and that X is never held with an epoch
// lower than an earlier one.

const (
	membersMax   = 2
	memberLogMax = 12
)

// memberBounds limits the size of the model.
type memberBounds struct {
	terms, places, joins uint8 // joins: how many times a member may rejoin
	ttl, drift           uint8 // in ticks
	// later terms announce a shorter TTL, and announce when the longer leases have expired
	lowerT       bool
	members      uint8
	sessions     bool // model session leases instead of member leases
	late, merged bool
	leaders      int // how many servers may lead
}

const (
	memberStart = 1 + iota
	memberJoin
	memberPlace
	memberConfirm
	memberRelease
	memberExpire
	memberRemove // by a client other than the owner
	memberLower
)

// memberEntry is a log entry. Its Who is a server or a member, and its What is an epoch or an
// incarnation.
type memberEntry struct{ Kind, Term, Who, What uint8 }

type keepaliveAsked struct{ There, Current, Covered, Incarnation uint8 }

type memberServer struct {
	Published, Tenure uint8
	// ticks until the leader may announce that the leases of previous leaders have expired
	Wait                                    uint8
	Check, CheckAge                         uint8
	Expire, Expired, ExpiredInc, ExpireTerm uint8 // an Expire that was decided but not yet proposed
	Requests                                [membersMax]keepaliveAsked
	// ticks until the member may be expired; whether it is marked
	Left, Marked [membersMax]uint8
}

type memberHost struct {
	Incarnation, Left, Slow    uint8
	Asked, Age, AskedSlow      uint8
	Sent, SentCurrent, SentTTL uint8 // a response in flight to the member
	Holds, Answered, ToRelease uint8 // epochs: held; latest with an answered Confirm; to be released
}

type memberState struct {
	Log                        [memberLogMax]memberEntry
	Len, Term, Leader, Started uint8
	Highest                    uint8 // the highest epoch that was ever held
	Joins                      uint8
	M                          [membersMax]memberHost
	S                          [servers]memberServer
}

// hosts is the model.
type hosts struct {
	memberBounds
	log   [memberLogMax]memberEntry // the log from which seen was computed
	seen  [memberLogMax + 1]memberView
	valid bool
}

// memberView is the state at one log index: the live incarnations and the visible entry of X.
type memberView struct {
	alive [membersMax]uint8
	entry placement.Entry
	owner uint8 // the member whose incarnation owns X
}

func (m *hosts) views(s *memberState) *[memberLogMax + 1]memberView {
	if m.valid && m.log == s.Log {
		return &m.seen
	}
	for i := uint8(1); i <= s.Len; i++ {
		m.seen[i] = m.seen[i-1]
		m.seen[i].apply(s.Log[i-1], i)
	}
	m.log, m.valid = s.Log, true
	return &m.seen
}

func (v *memberView) apply(e memberEntry, index uint8) {
	x := v.entry
	owned := x.Phase == placement.Pending || x.Phase == placement.Settled
	switch e.Kind {
	case memberJoin:
		v.alive[e.Who] = index
	case memberPlace:
		x, _ = x.Place(placement.Epoch(index), false, func() placement.Choice {
			v.owner = e.Who
			return placement.Choice{Owner: placement.Incarnation(v.alive[e.Who])}
		})
	case memberConfirm:
		x, _ = x.Confirm(x.Owner, placement.Epoch(e.What))
	case memberRelease:
		x, _ = x.Release(x.Owner, placement.Epoch(e.What), uint64(index))
	case memberExpire:
		if v.alive[e.Who] != e.What {
			return
		}
		v.alive[e.Who] = 0
		if owned && x.Owner == placement.Incarnation(e.What) {
			x = x.Seen(uint64(index), maxIndex)
		}
	case memberRemove:
		x = placement.Entry{}
	}
	if v.entry = x.Seen(0, maxIndex); v.entry.Phase == placement.Absent {
		v.owner = 0
	}
}

// start returns the initial state: server 0 leads term 1, member 0 has joined, and all servers have
// applied that.
func (m *hosts) start() (s memberState) {
	s.Log[0] = memberEntry{memberStart, 1, 0, 0}
	s.Len, s.Term, s.Leader, s.Started = 1, 1, 0, 1
	for j := range m.members {
		s.Log[s.Len] = memberEntry{memberJoin, 1, j, 0}
		s.Len++
		s.M[j].Incarnation = s.Len
	}
	for i := range s.S {
		s.S[i].Published = s.Len
	}
	m.begin(&s, 0, 1)
	return s
}

const (
	memberConfirmStep = iota + restartStep // steps that the read model does not have
	memberReplyStep
	memberStopStep
	memberReleaseStep
	memberJoinStep
	memberRemoveStep
	memberDecideStep
	memberExpireStep
	memberPlaceStep
	memberLowerStep
)

func (m *hosts) codes() (out []uint16) {
	clocks := 1
	if m.drift > 0 {
		clocks = 1 << m.members
	}
	for i := range clocks {
		out = append(out, code(tickStep, 0, i))
	}
	out = append(out, code(commitStartStep, 0, 0))
	ofServers := []int{electStep, applyStep, memberDecideStep, pulseStep, committedStep, grantStep, memberExpireStep}
	ofMembers := []int{giveUpStep, acceptStep, memberConfirmStep, memberReplyStep, memberStopStep, memberReleaseStep, memberJoinStep}
	if m.merged {
		ofServers, ofMembers = []int{electStep, applyStep, memberDecideStep}, []int{memberStopStep, memberJoinStep}
	}
	if m.lowerT {
		ofServers = append(ofServers, memberLowerStep)
	}
	if m.merged && off(fence) {
		ofServers = append(ofServers, memberExpireStep)
	}
	for p := range m.leaders {
		for _, k := range ofServers {
			out = append(out, code(k, p, 0))
		}
		for set := range 1 << m.members {
			if m.merged {
				out = append(out, code(pulseStep, p, set), code(grantStep, p, set))
			}
		}
		for q := range int(m.members) {
			out = append(out, code(memberPlaceStep, p, q))
			if !m.merged {
				out = append(out, code(askStep, q, p))
			}
		}
	}
	for q := range int(m.members) {
		for _, k := range ofMembers {
			out = append(out, code(k, q, 0))
		}
	}
	if off(ownerOnly) {
		out = append(out, code(memberRemoveStep, 0, 0))
	}
	return out
}

func (m *hosts) describe(c uint16) string {
	kind, p, q := decode(c)
	set := describeSet(q, membersMax, "m")
	switch kind {
	case askStep:
		return fmt.Sprintf("m%d sends a keepalive to %d", p, q)
	case giveUpStep:
		return fmt.Sprintf("m%d gives up its keepalive", p)
	case grantStep:
		return fmt.Sprintf("%d learns of that and answers%s", p, set)
	case acceptStep:
		return fmt.Sprintf("m%d receives the answer", p)
	case memberDecideStep:
		return fmt.Sprintf("%d decides who has expired", p)
	case memberExpireStep:
		return fmt.Sprintf("Expire of %d is committed", p)
	case memberPlaceStep:
		return fmt.Sprintf("Place(X on m%d) of %d is committed", q, p)
	case memberLowerStep:
		return fmt.Sprintf("%d commits that the longer leases have expired", p)
	case memberConfirmStep:
		return fmt.Sprintf("Confirm of m%d is committed", p)
	case memberReplyStep:
		return fmt.Sprintf("m%d receives the answer to its Confirm", p)
	case memberStopStep:
		return fmt.Sprintf("m%d stops X", p)
	case memberReleaseStep:
		return fmt.Sprintf("Release of m%d is committed", p)
	case memberJoinStep:
		return fmt.Sprintf("m%d joins again", p)
	case memberRemoveStep:
		return "another client's removal of X is committed"
	}
	return describeCommonStep(kind, p, set)
}

func (m *hosts) show(s *memberState) string {
	var b strings.Builder
	for _, e := range s.Log[:s.Len] {
		fmt.Fprintf(&b, "%c%d", "?SJPCREFL"[e.Kind], e.Who)
		if e.What != 0 {
			fmt.Fprintf(&b, "(%d)", e.What)
		}
		b.WriteByte(' ')
	}
	fmt.Fprintf(&b, "| term %d of %d", s.Term, int8(s.Leader))
	for i := range m.members {
		x := &s.M[i]
		fmt.Fprintf(&b, " | m%d: incarnation %d", i, x.Incarnation)
		if x.Left > 0 {
			fmt.Fprintf(&b, " LEASE %d", x.Left)
		}
		if x.Holds > 0 {
			fmt.Fprintf(&b, " HOLDS %d", x.Holds)
		}
		if x.Asked > 0 {
			fmt.Fprintf(&b, " asked %d ago", x.Age)
		}
		if x.Sent > 0 {
			b.WriteString(" response in flight")
		}
	}
	for i := range s.S {
		x := &s.S[i]
		if x.Tenure > 0 {
			fmt.Fprintf(&b, " | %d: at %d tenure %d left %v marked %v", i, x.Published, x.Tenure, x.Left, x.Marked)
		}
		if x.Expire > 0 {
			fmt.Fprintf(&b, " Expire(m%d, term %d)", x.Expired, x.ExpireTerm)
		}
	}
	return b.String()
}
