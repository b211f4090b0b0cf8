package lease

import (
	"fmt"
	"strings"
)

// This file models offers (rules O1 to O4 of docs/internals/leases.md) for one identity and one fenced
// resource. The other models cover leases and the barrier, so this one has neither: a member that
// has ended no longer serves, though its delayed writes still arrive, and a removal is complete
// immediately.
//
// Every order goes to a member of its own, which allows more than one member with several orders
// would do. An order or a report may arrive at any later time, at any leader, or never. Only a Start
// or a command that creates an epoch advances the log index, which preserves the order of epochs.

const (
	attemptsMax = 5
	tenuresMax  = 3
	// positions is the number of epochs in one log entry. A command uses the first.
	positions = 8
)

// offerRule is a part of a rule that a search can disable.
type offerRule uint16

const (
	placeWaits       offerRule = 1 << iota // O1: a Place waits until the identity's offer has ended
	offerWaits                             // O1: no offer starts while a Place is in flight
	oneOffer                               // O1: ... or while there is another offer
	unknownIsOpen                          // O1: ... or after a command whose outcome is unknown
	notWhileMoving                         // O1: ... or while a record lets the leader place the identity
	endsWithTenure                         // O2: an offer is committed in its own tenure or never
	ownEntry                               // O2: its epoch is from an entry of that tenure
	unusedPosition                         // O2: ... that no command has used
	freshEpoch                             // O2: ... and no earlier offer
	checksOwner                            // O3: the command checks that the owner is eligible
	checksBlock                            // O3: ... and that the identity is not blocked
	evictionWaits                          // O4: a remove or block waits until the identity's offer has ended
	notWhileEvicting                       // O4: no offer starts while one is in flight
)

// The states of an activation.
const (
	actOrdered  = iota + 1
	actPrepared // it has claimed and loaded
	actRunning
	actStopped
)

// The states of an offer. Zero means that it has ended, or that a command made the attempt.
const (
	offerOpen       = iota + 1
	offerSettling   // its commit as settled is in flight
	offerPostponing // its commit as pending is in flight
)

// attempt is one order to activate the identity.
type attempt struct {
	epoch, state  uint8
	offer, tenure uint8
	ended         bool // the member has ended
	outdated      bool // another member has written since this one loaded
	evicted       bool // a remove or block has completed since it was ordered
}

// offerLeader is what the leader of one tenure knows.
type offerLeader struct {
	deposed bool // it no longer learns outcomes, and its view stands still
	// Its view: the log index, whether the identity is absent, and whether it is being moved.
	index          uint8
	absent, moving bool
	foreign        bool  // the newest entry is from a later tenure
	lastEpoch      uint8 // of its offers
	// Its commands in flight: a Place, and a Place that is conditional on the move.
	place, movePlace bool
	evict            bool // a remove or a block is in flight
	unsure           bool // it has given up on a command, whose outcome it does not know
}

// offerState is a state of the model. It has only bytes, so it has no padding.
type offerState struct {
	// The replicated state. owner is the number of an attempt, from 1, or zero.
	index, tenures, owner, lastEpoch uint8
	settled, moving, blocked         bool

	token    uint8 // at the resource
	made     uint8 // number of attempts
	attempts [attemptsMax]attempt
	leaders  [tenuresMax]offerLeader
}

// offerModel is the model with its bounds.
type offerModel struct {
	attempts, tenures uint8
	moves, blocks     bool
	disabled          offerRule
}

func (m *offerModel) has(r offerRule) bool { return m.disabled&r == 0 }

// offerStep is a step of a leader, of an attempt, or of neither. It changes s, and returns whether it
// was enabled and what it violated.
type offerStep struct {
	name  string
	count int // of the leaders or attempts that can take it
	take  func(m *offerModel, s *offerState, i uint8) (bool, string)
}

var offerSteps = []offerStep{
	{"leader %d makes an offer", tenuresMax, (*offerModel).offer},
	{"leader %d proposes a Place", tenuresMax, (*offerModel).proposePlace},
	{"the Place of leader %d is applied", tenuresMax, (*offerModel).applyPlace},
	{"leader %d proposes to complete the move", tenuresMax, (*offerModel).proposeMovePlace},
	{"the conditional Place of leader %d is applied", tenuresMax, (*offerModel).applyMovePlace},
	{"leader %d is deposed", tenuresMax, (*offerModel).depose},
	{"tenure %d starts", tenuresMax, (*offerModel).startTenure},
	{"deposed leader %d catches up", tenuresMax, (*offerModel).catchUp},
	{"member %d claims and loads", attemptsMax, (*offerModel).claim},
	{"member %d confirms its offer", attemptsMax, (*offerModel).confirmOffer},
	{"offer %d fails or is late", attemptsMax, (*offerModel).postpone},
	{"the commit of offer %d is applied", attemptsMax, (*offerModel).applyOffer},
	{"offer %d is abandoned", attemptsMax, (*offerModel).abandon},
	{"member %d gets the outcome of a confirmation", attemptsMax, (*offerModel).confirm},
	{"member %d writes", attemptsMax, (*offerModel).write},
	{"member %d stops and releases", attemptsMax, (*offerModel).release},
	{"member %d ends", attemptsMax, (*offerModel).expire},
	{"candidate %d fails", attemptsMax, (*offerModel).failCandidate},
	{"placement %d is moved", attemptsMax, (*offerModel).move},
	{"the leader proposes a remove or a block", 1, (*offerModel).proposeEviction},
	{"the identity is removed", 1, (*offerModel).remove},
	{"the identity is blocked or unblocked", 1, (*offerModel).toggleBlock},
}

func (m *offerModel) start() offerState {
	s := offerState{}
	m.startTenure(&s, 0)
	m.updateViews(&s)
	return s
}

func (m *offerModel) codes() (codes []uint16) {
	for n, step := range offerSteps {
		for i := range step.count {
			codes = append(codes, uint16(n<<8|i))
		}
	}
	return codes
}

func (m *offerModel) step(s offerState, code uint16) (offerState, bool, string) {
	enabled, violated := offerSteps[code>>8].take(m, &s, uint8(code))
	if !enabled || violated != "" {
		return s, enabled, violated
	}
	m.updateViews(&s)
	m.normalize(&s)
	return s, true, s.violation()
}

// normalize clears what can no longer affect a step, so that such states count once.
func (m *offerModel) normalize(s *offerState) {
	current := s.tenures - 1
	for i := range s.tenures {
		l := &s.leaders[i]
		if s.made == m.attempts || l.unsure && m.has(unknownIsOpen) || l.foreign && m.has(ownEntry) { // it makes no more offers
			*l = offerLeader{deposed: l.deposed, unsure: true, moving: l.moving, place: l.place, movePlace: l.movePlace, evict: l.evict}
		}
		l.moving = l.moving && (i == current || !l.unsure)
	}
	for i := range s.made {
		a := &s.attempts[i]
		if a.tenure != current && m.has(endsWithTenure) {
			a.offer, a.tenure = 0, 0
		}
		if a.offer == 0 && s.owner != i+1 && a.state != actRunning {
			a.ended, a.evicted = false, false
		}
	}
}

// updateViews shows the replicated state to a leader that is not deposed. A view that lags is the
// same as a command that is still in flight.
func (m *offerModel) updateViews(s *offerState) {
	if l := &s.leaders[s.tenures-1]; !l.deposed {
		l.index, l.absent, l.moving = s.index, s.owner == 0, s.moving
	}
}

// violation checks the invariants of a state.
func (s *offerState) violation() string {
	for i, a := range s.attempts[:s.made] {
		owns := s.owner == uint8(i)+1
		serves := a.state == actRunning && !a.ended
		switch {
		case serves && !(owns && s.settled):
			return "a member serves that is not the settled owner"
		case serves && a.evicted:
			return "an activation that began before a remove or a block acts after it"
		case serves && a.outdated:
			return "the owner serves a state that lacks an acknowledged write"
		case s.owner != 0 && a.epoch > s.attempts[s.owner-1].epoch:
			return "an order has a higher epoch than the owner, whom its claim would fence off"
		}
	}
	return ""
}

// addAttempt orders a new member to activate the identity.
func (s *offerState) addAttempt(a attempt) (violated string) {
	for _, other := range s.attempts[:s.made] {
		if other.epoch == a.epoch {
			violated = "two members have the same epoch"
		}
	}
	a.state = actOrdered
	s.attempts[s.made] = a
	s.made++
	return violated
}

// setOwner stores the placement of attempt i.
func (s *offerState) setOwner(i uint8, settled bool) (violated string) {
	a := &s.attempts[i]
	switch {
	case a.epoch <= s.lastEpoch:
		violated = "a placement's epoch is not above all earlier ones"
	case a.ended:
		violated = "a member that has ended gets a placement"
	case s.blocked:
		violated = "a blocked identity is placed"
	}
	s.owner, s.settled, s.lastEpoch, s.moving = i+1, settled, a.epoch, false
	return violated
}

func (s *offerState) clearOwner() { s.owner, s.settled = 0, false }

// place applies an ordinary Place. It is not enabled if it needs an attempt and none is left.
func (m *offerModel) place(s *offerState) (bool, string) {
	if s.owner != 0 || s.blocked {
		return true, ""
	}
	if s.made == m.attempts {
		return false, ""
	}
	s.index++
	if violated := s.addAttempt(attempt{epoch: s.index * positions}); violated != "" {
		return true, violated
	}
	return true, s.setOwner(s.made-1, false)
}

// offered reports whether leader l has an offer.
func (s *offerState) offered(l uint8) bool {
	for _, a := range s.attempts[:s.made] {
		if a.offer != 0 && a.tenure == l {
			return true
		}
	}
	return false
}

func (m *offerModel) offer(s *offerState, i uint8) (bool, string) {
	l := &s.leaders[i]
	if i >= s.tenures || s.made == m.attempts || !l.absent ||
		m.has(offerWaits) && l.place ||
		m.has(notWhileEvicting) && l.evict ||
		m.has(oneOffer) && s.offered(i) ||
		m.has(unknownIsOpen) && l.unsure ||
		m.has(notWhileMoving) && l.moving ||
		m.has(ownEntry) && l.foreign {
		return false, ""
	}
	epoch := l.index * positions
	if m.has(unusedPosition) {
		epoch++
	}
	if m.has(freshEpoch) {
		epoch = max(epoch, l.lastEpoch+1)
	}
	l.lastEpoch = epoch
	return true, s.addAttempt(attempt{epoch: epoch, offer: offerOpen, tenure: i})
}

func (m *offerModel) proposePlace(s *offerState, i uint8) (bool, string) {
	l := &s.leaders[i]
	if i != s.tenures-1 || l.place || m.has(placeWaits) && s.offered(i) {
		return false, ""
	}
	l.place = true
	return true, ""
}

func (m *offerModel) applyPlace(s *offerState, i uint8) (bool, string) {
	l := &s.leaders[i]
	if !l.place {
		return false, ""
	}
	l.place, l.unsure = false, l.unsure || l.deposed
	return m.place(s)
}

// proposeMovePlace ignores offers, as a leader of release 0.3.0 does for moves and for kept identities.
func (m *offerModel) proposeMovePlace(s *offerState, i uint8) (bool, string) {
	l := &s.leaders[i]
	if i != s.tenures-1 || l.movePlace || !l.moving {
		return false, ""
	}
	l.movePlace = true
	return true, ""
}

func (m *offerModel) applyMovePlace(s *offerState, i uint8) (bool, string) {
	if !s.leaders[i].movePlace {
		return false, ""
	}
	if s.leaders[i].movePlace = false; !s.moving {
		return true, ""
	}
	return m.place(s)
}

// depose leaves the leader's commands in flight: they may be applied until the next tenure starts.
func (m *offerModel) depose(s *offerState, i uint8) (bool, string) {
	if i != s.tenures-1 || s.leaders[i].deposed || s.tenures == m.tenures {
		return false, ""
	}
	s.leaders[i].deposed = true
	return true, ""
}

func (m *offerModel) startTenure(s *offerState, i uint8) (bool, string) {
	if i != s.tenures || i > 0 && !s.leaders[i-1].deposed {
		return false, ""
	}
	if i > 0 {
		s.leaders[i-1].place, s.leaders[i-1].movePlace = false, false // F1
		s.leaders[i-1].evict = false
	}
	s.tenures++
	s.index++
	return true, ""
}

// catchUp shows the replicated state to a server that has not noticed the end of its tenure.
func (m *offerModel) catchUp(s *offerState, i uint8) (bool, string) {
	l := &s.leaders[i]
	if !l.deposed {
		return false, ""
	}
	l.index, l.absent, l.moving, l.foreign = s.index, s.owner == 0, s.moving, i != s.tenures-1
	return true, ""
}

func (m *offerModel) claim(s *offerState, i uint8) (bool, string) {
	a := &s.attempts[i]
	if a.state != actOrdered {
		return false, ""
	}
	if a.state = actStopped; a.epoch >= s.token {
		a.state, s.token = actPrepared, a.epoch
	}
	return true, ""
}

func (m *offerModel) confirmOffer(s *offerState, i uint8) (bool, string) {
	a := &s.attempts[i]
	if a.state != actPrepared || a.offer != offerOpen {
		return false, ""
	}
	a.offer = offerSettling
	return true, ""
}

func (m *offerModel) postpone(s *offerState, i uint8) (bool, string) {
	a := &s.attempts[i]
	if a.offer != offerOpen {
		return false, ""
	}
	a.offer = offerPostponing
	return true, ""
}

// applyOffer applies a Place with an offer. If the offer no longer holds, it is an ordinary Place.
func (m *offerModel) applyOffer(s *offerState, i uint8) (bool, string) {
	a := &s.attempts[i]
	if a.offer < offerSettling || m.has(endsWithTenure) && a.tenure != s.tenures-1 {
		return false, ""
	}
	l, settled := &s.leaders[a.tenure], a.offer == offerSettling
	l.unsure = l.unsure || l.deposed
	a.offer, a.tenure = 0, 0
	if s.owner != 0 || m.has(checksOwner) && a.ended || m.has(checksBlock) && s.blocked {
		return m.place(s)
	}
	return true, s.setOwner(i, settled)
}

// abandon ends an offer without a commit, as when its proposal is rejected. Its member may still
// claim and confirm.
func (m *offerModel) abandon(s *offerState, i uint8) (bool, string) {
	a := &s.attempts[i]
	if a.offer == 0 {
		return false, ""
	}
	a.offer, a.tenure = 0, 0
	return true, ""
}

// confirm applies an ordinary Confirm. It also stands for the outcome of a confirmed offer, and may
// overtake the offer's commit: the member then discards an activation that is about to be settled.
func (m *offerModel) confirm(s *offerState, i uint8) (bool, string) {
	a := &s.attempts[i]
	if a.state != actPrepared {
		return false, ""
	}
	if s.owner == i+1 {
		a.state, s.settled = actRunning, true
	} else {
		a.state, a.outdated = actStopped, false
	}
	return true, ""
}

func (m *offerModel) write(s *offerState, i uint8) (bool, string) {
	a := &s.attempts[i]
	if a.state != actRunning || a.epoch < s.token {
		return false, ""
	}
	if a.outdated {
		return true, "an acknowledged write is overwritten unread"
	}
	for j := range s.attempts[:s.made] {
		other := &s.attempts[j]
		other.outdated = other != a && (other.state == actPrepared || other.state == actRunning)
	}
	return true, ""
}

// release also stands for an activation that fails, or whose order is lost.
func (m *offerModel) release(s *offerState, i uint8) (bool, string) {
	a := &s.attempts[i]
	if i >= s.made {
		return false, ""
	}
	if a.state, a.outdated = actStopped, false; s.owner == i+1 {
		s.clearOwner()
	}
	return true, ""
}

func (m *offerModel) expire(s *offerState, i uint8) (bool, string) {
	a := &s.attempts[i]
	if a.offer == 0 && s.owner != i+1 {
		return false, ""
	}
	if a.ended = true; s.owner == i+1 {
		s.clearOwner()
	}
	return true, ""
}

// failCandidate passes a pending placement on. Its member may not know, and may still claim.
func (m *offerModel) failCandidate(s *offerState, i uint8) (bool, string) {
	if s.owner != i+1 || s.settled {
		return false, ""
	}
	s.clearOwner()
	return m.place(s)
}

func (m *offerModel) move(s *offerState, i uint8) (bool, string) {
	if !m.moves || s.owner != i+1 {
		return false, ""
	}
	if s.moving = true; !s.settled {
		s.clearOwner()
	}
	return true, ""
}

func (m *offerModel) proposeEviction(s *offerState, _ uint8) (bool, string) {
	current := s.tenures - 1
	if m.has(evictionWaits) && s.offered(current) {
		return false, ""
	}
	s.leaders[current].evict = true
	return true, ""
}

// evict applies the remove or block in flight, and reports whether there was one. The owner of a
// settled placement releases it in a later step.
func (s *offerState) evict() bool {
	l := &s.leaders[s.tenures-1]
	if !l.evict {
		return false
	}
	l.evict, l.unsure = false, l.unsure || l.deposed
	if !s.settled {
		s.clearOwner()
		for i := range s.made {
			s.attempts[i].evicted = true
		}
	}
	return true
}

func (m *offerModel) remove(s *offerState, _ uint8) (bool, string) {
	s.moving = false
	return s.evict(), ""
}

func (m *offerModel) toggleBlock(s *offerState, _ uint8) (bool, string) {
	if !m.blocks {
		return false, ""
	}
	s.blocked = !s.blocked
	return !s.blocked || s.evict(), ""
}

func (m *offerModel) describe(code uint16) string {
	step := offerSteps[code>>8]
	if step.count == 1 {
		return step.name
	}
	return fmt.Sprintf(step.name, uint8(code)+1)
}

func (m *offerModel) show(s *offerState) string {
	var b strings.Builder
	fmt.Fprintf(&b, "owner=%d settled=%t token=%d", s.owner, s.settled, s.token)
	for _, a := range s.attempts[:s.made] {
		state := [...]string{actOrdered: "ordered", actPrepared: "prepared", actRunning: "running", actStopped: "stopped"}[a.state]
		fmt.Fprintf(&b, " [%d %s%s]", a.epoch, state, [...]string{"", " offered", " settling", " postponing"}[a.offer])
	}
	return b.String()
}

// The situations that a search of offers must reach.
const (
	reachOfferRuns     = "the member of an offer serves after an earlier placement"
	reachDeposedClaims = "a deposed leader has made an offer after the next leader's order, and its member has claimed"
	reachLateOrder     = "an abandoned offer has yet to claim while a later owner serves"
)

func (m *offerModel) reach(s *offerState, seen map[string]uint64) {
	for i, a := range s.attempts[:s.made] {
		fromOffer := a.epoch%positions != 0
		switch {
		case fromOffer && a.state == actRunning && i > 0:
			seen[reachOfferRuns]++
		case fromOffer && a.state == actPrepared && s.tenures > 1 && i > 0 && a.epoch < s.attempts[i-1].epoch:
			seen[reachDeposedClaims]++
		case fromOffer && a.offer == 0 && a.state == actOrdered && s.settled && s.owner != uint8(i)+1:
			seen[reachLateOrder]++
		}
	}
}
