package lease

import (
	"fmt"
	"strings"

	"github.com/berth/berth/placement"
)

// The model of read leases has three servers and one identity, X. It uses this package's code for
// tenures, holders and leases, and a placement.Entry for X. The calling code and the state machine
// are modeled.
//
// Raft is reduced to its guarantees. There is one committed log, and only the winner of the latest
// election appends to it, at any time until the next election. An entry that was in flight when a
// leader failed, and that the next leader commits, is modeled as an append just before the election
// that the old leader never learns about. A server applies committed entries in order, with any
// delay. A deposed leader keeps acting. Pauses and late or lost messages are steps that are taken
// late or never.
//
// A tick advances every clock, except that a holder's clock may skip a tick during a lease.
// Leaders' clocks are exact, because only the ratio between two clocks matters.

const (
	servers = 3
	former  = servers     // the slot for a server's previous incarnation
	slots   = servers + 1 // possible lease holders
	logMax  = 8
	nobody  = 255
)

// readBounds limits the size of the model.
type readBounds struct {
	terms, places, removes uint8
	batches                uint8 // entries that only carry a barrier
	restart                bool  // one server restarts once, from an old snapshot
	holders                uint8 // servers that may request leases: 1 means server 1 and the previous leader, 0
	d, drift               uint8 // in ticks: the lease length, and how much a clock may lose during it
	// later terms announce a shorter lease, and announce when the longer ones have expired
	lowerD                bool
	self                  bool // leaders hold their own leases
	checkFirst, loadFirst bool // two-step reads: check the lease and then load the state, or the reverse
	// grants use the index that was published when their leadership check was proposed
	oldIndex bool
	late     bool // a tenure continues after its server learns of a later term
	merged   bool // merge steps whose delay can only make the protocol safer
}

const (
	startEntry = 1 + iota
	placeEntry
	removeEntry
	batchEntry
	lowerEntry
)

type readEntry struct{ Kind, Term, Server, Barrier uint8 }

// asked is a request waiting at a leader: whether the sender still waits for it, whether the
// leadership check covers it, and the index that it acknowledges.
type asked struct{ There, Current, Covered, Index uint8 }

// record is a holder's record in a leader's table: the ticks left and its Low. A record with no
// ticks left has expired but has not been deleted.
type record struct{ Left, Low uint8 }

type readServer struct {
	Published uint8
	// its lease: ticks left on its own clock, the floor, ticks that its clock has lost
	Left, Floor, Slow                       uint8
	Asked, Age, AskedSlow                   uint8 // the outstanding request (2: to itself), its age, ticks lost
	Sent, SentCurrent, SentFloor, SentTicks uint8 // a grant in flight to it
	Tenure, Wait, Barrier                   uint8 // its tenure's term, ticks left of the S3 wait, the barrier
	Check, CheckAge, CheckIndex             uint8 // leadership check: 1 proposed, 2 committed
	Heartbeat                               uint8 // an acknowledgement of an old heartbeat is in flight
	Place, PlaceBarrier, PlaceTerm          uint8 // a Place that was decided but not yet proposed
	Requests                                [slots]asked
	Records                                 [slots]record
}

type readState struct {
	Log                             [logMax]readEntry
	Len, Term, Leader, Started      uint8 // log length; the latest election, and whether its Start is committed
	Former                          uint8 // the restarted server, plus one
	Shown                           uint8 // the latest version of X that a client may have observed
	LateAck, LateAckSlot, LateIndex uint8 // an acknowledgement in flight from the previous incarnation
	Read, ReadAt, ReadShown         uint8 // a two-step read: its stage, its server, Shown when it started
	ReadIndex, ReadVersion          uint8
	S                               [servers]readServer
}

// reads is the model.
type reads struct {
	readBounds
	log     [logMax]readEntry // the log from which seen was computed
	seen    [logMax + 1]view
	valid   bool
	scratch Tenure
	table   map[uint64]*Record
	records [slots]Record
}

// view is the state of X at one log index.
type view struct {
	entry   placement.Entry // as stored
	version uint8           // index of the entry that last changed it
	barrier uint8
}

// at returns the visible phase of X under a barrier that may be newer than the state.
func (v *view) at(barrier uint8) placement.Phase {
	return v.entry.Seen(0, uint64(max(v.barrier, barrier))).Phase
}

// views returns the view at every log index.
func (m *reads) views(s *readState) *[logMax + 1]view {
	if m.valid && m.log == s.Log {
		return &m.seen
	}
	for i := uint8(1); i <= s.Len; i++ {
		m.seen[i] = m.seen[i-1]
		x, e := &m.seen[i], s.Log[i-1]
		x.barrier = max(x.barrier, e.Barrier)
		barrier := pick(placeBarrier, maxIndex, uint64(x.barrier))
		next, verdict := x.entry, placement.Already
		switch e.Kind {
		case placeEntry:
			next, verdict = x.entry.Seen(0, barrier).Place(placement.Epoch(i), true, func() placement.Choice { return placement.Choice{Owner: 1} })
		case removeEntry:
			next, verdict = x.entry.Release(1, x.entry.Epoch, uint64(i))
		}
		if verdict == placement.Done {
			x.entry, x.version = next, i
		}
	}
	m.log, m.valid = s.Log, true
	return &m.seen
}

// start returns the initial state: server 0 leads term 1, X was placed at index 2, all servers have
// published that, and there are no leases.
func (m *reads) start() (s readState) {
	s.Log[0] = readEntry{startEntry, 1, 0, 0}
	s.Log[1] = readEntry{placeEntry, 1, 0, 0}
	s.Len, s.Term, s.Leader, s.Started, s.Shown = 2, 1, 0, 1, 2
	for i := range s.S {
		s.S[i].Published = 2
	}
	s.S[0].Tenure, s.S[0].Barrier = 1, 2
	return s
}

// Both models encode a step as a kind and up to two arguments: servers, members or sets of them.
const (
	tickStep = iota
	electStep
	commitStartStep
	applyStep
	askStep
	giveUpStep
	pulseStep
	heartbeatStep
	committedStep
	grantStep
	acceptStep
	ackStep
	restartStep
	decideStep
	placeStep
	removeStep
	batchStep
	lowerStep
	lateAckStep
	readStep
	readArrivesStep
	readDroppedStep
)

func code(kind, p, q int) uint16 { return uint16(kind<<6 | p<<3 | q) }

func decode(c uint16) (kind, p, q int) { return int(c >> 6), int(c >> 3 & 7), int(c & 7) }

// describeSet lists the first n processes whose bit is set, each after a space and a prefix.
func describeSet(bits, n int, prefix string) (set string) {
	for i := range n {
		if bits>>i&1 == 1 {
			set += fmt.Sprintf(" %s%d", prefix, i)
		}
	}
	return set
}

// describeCommonStep describes a step that is the same in the models of reads and of members.
func describeCommonStep(kind, p int, set string) string {
	switch kind {
	case tickStep:
		if set != "" {
			return "tick, not on the clock of" + set
		}
		return "tick"
	case electStep:
		return fmt.Sprintf("%d wins an election", p)
	case commitStartStep:
		return "the leader's Start is committed"
	case applyStep:
		return fmt.Sprintf("%d applies its next entry", p)
	case pulseStep:
		return fmt.Sprintf("%d proposes a pulse%s", p, set)
	case committedStep:
		return fmt.Sprintf("the pulse of %d is confirmed", p)
	}
	return "?"
}

func (m *reads) codes() (out []uint16) {
	clocks := 1
	if m.drift > 0 {
		clocks = 1 << servers
	}
	for i := range clocks {
		out = append(out, code(tickStep, 0, i))
	}
	out = append(out, code(commitStartStep, 0, 0))
	kinds := []int{electStep, applyStep, giveUpStep, pulseStep, committedStep, grantStep, acceptStep, restartStep, decideStep, placeStep, removeStep, batchStep}
	if m.merged {
		kinds = []int{electStep, applyStep, restartStep, placeStep, removeStep, batchStep}
	}
	if off(pulseSound) {
		kinds = append(kinds, heartbeatStep)
	}
	if m.restart {
		kinds = append(kinds, lateAckStep)
	}
	if m.lowerD {
		kinds = append(kinds, lowerStep)
	}
	if m.checkFirst || m.loadFirst {
		kinds = append(kinds, readStep, readArrivesStep)
		out = append(out, code(readDroppedStep, 0, 0))
	}
	for p := range servers {
		for _, k := range kinds {
			out = append(out, code(k, p, 0))
		}
		for set := range 1 << servers {
			if m.merged && set>>p&1 == 0 && set>>(m.holders+1) == 0 {
				out = append(out, code(pulseStep, p, set), code(grantStep, p, set))
			}
		}
		for q := range servers {
			if p != q && !m.merged {
				out = append(out, code(askStep, p, q), code(ackStep, p, q))
			}
		}
	}
	return out
}

func (m *reads) describe(c uint16) string {
	kind, p, q := decode(c)
	set := describeSet(q, servers, "")
	switch kind {
	case askStep:
		return fmt.Sprintf("%d asks %d for a lease", p, q)
	case giveUpStep:
		return fmt.Sprintf("%d gives up its request", p)
	case heartbeatStep:
		return fmt.Sprintf("a majority acknowledges a heartbeat of %d", p)
	case grantStep:
		return fmt.Sprintf("%d learns of that and grants%s", p, set)
	case acceptStep:
		return fmt.Sprintf("%d receives its grant", p)
	case ackStep:
		return fmt.Sprintf("%d acknowledges its index to %d", p, q)
	case restartStep:
		return fmt.Sprintf("%d starts again, from an old snapshot", p)
	case decideStep:
		return fmt.Sprintf("%d decides Place(X) with its barrier", p)
	case placeStep:
		return fmt.Sprintf("Place(X) of %d is committed", p)
	case removeStep:
		return fmt.Sprintf("Release(X) of %d is committed", p)
	case batchStep:
		return fmt.Sprintf("a batch of %d with its barrier is committed", p)
	case lowerStep:
		return fmt.Sprintf("%d commits that the longer leases have expired", p)
	case lateAckStep:
		return fmt.Sprintf("an acknowledgement of a former life reaches %d", p)
	case readStep:
		return fmt.Sprintf("a read begins at %d", p)
	case readArrivesStep:
		return fmt.Sprintf("that read's request arrives at %d", p)
	case readDroppedStep:
		return "that read is dropped"
	}
	return describeCommonStep(kind, p, set)
}

func (m *reads) show(s *readState) string {
	var b strings.Builder
	for _, e := range s.Log[:s.Len] {
		switch e.Kind {
		case startEntry:
			fmt.Fprintf(&b, "S%d@%d ", e.Term, e.Server)
		case placeEntry:
			fmt.Fprintf(&b, "P%d(b%d) ", e.Term, e.Barrier)
		case removeEntry:
			fmt.Fprintf(&b, "R%d ", e.Term)
		case batchEntry:
			fmt.Fprintf(&b, "B%d(b%d) ", e.Term, e.Barrier)
		case lowerEntry:
			fmt.Fprintf(&b, "L%d ", e.Term)
		}
	}
	fmt.Fprintf(&b, "| term %d of %d, shown v%d", s.Term, int8(s.Leader), s.Shown)
	if s.Read != 0 {
		fmt.Fprintf(&b, ", read %d at %d of v%d at %d", s.Read, s.ReadAt, s.ReadVersion, s.ReadIndex)
	}
	for i := range s.S {
		x := &s.S[i]
		fmt.Fprintf(&b, " | %d: at %d", i, x.Published)
		if x.Left > 0 {
			fmt.Fprintf(&b, " LEASE %d from %d", x.Left, x.Floor)
		}
		if x.Asked > 0 {
			fmt.Fprintf(&b, " asked %d ago", x.Age)
		}
		if x.Sent > 0 {
			fmt.Fprintf(&b, " grant in flight, floor %d", x.SentFloor)
		}
		if x.Tenure > 0 {
			fmt.Fprintf(&b, " tenure %d wait %d barrier %d", x.Tenure, x.Wait, x.Barrier)
			for j, r := range x.Records {
				if r.Left > 0 {
					fmt.Fprintf(&b, " rec%d(low %d, %d)", j, r.Low, r.Left)
				}
			}
		}
		if x.Place > 0 {
			fmt.Fprintf(&b, " Place(b%d, term %d)", x.PlaceBarrier, x.PlaceTerm)
		}
	}
	return b.String()
}
