package isolation

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

const (
	// deathsFree is how many deaths in a row a suspect may be part of without any consequence.
	deathsFree = 2
	// blockMin and blockMax bound the block of a suspect. The first two lengths and the expiry of the
	// owner's lease together take less than 15s.
	blockMin, blockMax = 3 * time.Second, 24 * time.Hour
	// survivalFactor is how many times longer a member must have lived without a suspect than with it,
	// for one death to count against the suspect.
	survivalFactor = 4
	// followedMin is how many members in a row must otherwise die with only this suspect in common.
	followedMin = 5
	// recentMax is how many of a member's latest activations are suspected, besides the kept ones.
	recentMax = 256
	// suspectRetention is how long a suspect is retained after its last death and its block.
	suspectRetention = 10 * time.Minute
	// suspectsMax is the maximum number of suspects. No more are added while there are that many.
	suspectsMax = 2 * snapshot.KeptMax
)

// shortBlock is the longest block that needs no evidence against the identity.
const shortBlock = placement.ShortBlockMs * time.Millisecond

// Deaths finds the identities that end the process of their owner. A death is a stream that broke
// and was not replaced. The zero value is not usable.
type Deaths struct {
	hosts     map[placement.Incarnation]*host
	suspects  map[placement.Identity]*suspect
	nextSweep lease.Instant
}

// host is what a member has done during the tenure.
type host struct {
	since  lease.Instant        // when it first connected
	recent []placement.Identity // a ring of its latest confirmations
	added  int                  // how many the ring has had
	// runs holds the time of its first confirmation of each kind.
	runs map[string]lease.Instant

	// These are set while its stream is broken.
	broke    lease.Instant
	starting map[placement.Identity]placement.Epoch // the activations that it was ordered to start
	dead     bool                                   // the death has been counted
}

// suspect is an identity that a member had when it died.
type suspect struct {
	deaths   int                // in a row
	followed int                // members in a row that died with it as the only suspect
	member   placement.MemberID // of the last death
	epoch    placement.Epoch    // of the last death
	started  lease.Instant      // when its latest owner got it
	block    time.Duration      // the block that the evidence so far justifies
	blocked  bool               // it has had a block since it was last acquitted
	// separation is shared by the suspects that are to be set apart from the others of their death.
	separation *separation
	expires    lease.Instant
}

// separation sets suspects apart in their next placement.
type separation struct {
	anywhere bool          // otherwise only on the member that died
	until    lease.Instant // zero until the first is placed
}

// NewDeaths returns the tracker of a tenure that starts with v. It takes over the long blocks of
// earlier tenures, so that it can lift or double them.
func NewDeaths(v *snapshot.View, now lease.Instant) *Deaths {
	d := &Deaths{hosts: map[placement.Incarnation]*host{}, suspects: map[placement.Identity]*suspect{}}
	for b := range v.Blocks() {
		if lasts := longBlock(&b); lasts > 0 {
			d.suspects[b.Identity] = &suspect{
				deaths:   deathsFree + 1,
				followed: followedMin,
				block:    lasts,
				blocked:  true,
				expires:  now.Add(lasts + suspectRetention),
			}
		}
	}
	return d
}

// longBlock returns the length of b if berth has added it and it is not short, and otherwise zero.
func longBlock(b *snapshot.Block) time.Duration {
	if b.By != fsm.BlockedByCrashes || b.Member != "" || b.Until <= b.Since+placement.ShortBlockMs {
		return 0
	}
	return time.Duration(min(b.Until-b.Since, uint64(blockMax.Milliseconds()))) * time.Millisecond
}

// Connected records that a member has opened a stream.
func (d *Deaths) Connected(inc placement.Incarnation, now lease.Instant) {
	if h := d.hosts[inc]; h != nil {
		h.starting, h.dead = nil, false
	} else {
		d.hosts[inc] = &host{since: now, runs: map[string]lease.Instant{}}
	}
}

// Disconnected records that a member's stream broke while it had orders to start the given
// placements. The map must not be nil. Orders that follow cannot have reached the member.
func (d *Deaths) Disconnected(inc placement.Incarnation, starting map[placement.Identity]placement.Epoch, now lease.Instant) {
	if h := d.hosts[inc]; h != nil {
		h.broke, h.starting = now, starting
	}
}

// Ended discards what is known about an incarnation.
func (d *Deaths) Ended(inc placement.Incarnation) { delete(d.hosts, inc) }

// Abandoned reports whether a member was ordered to start a placement, and has lost its stream since.
func (d *Deaths) Abandoned(inc placement.Incarnation, id placement.Identity, epoch placement.Epoch) bool {
	h := d.hosts[inc]
	return h != nil && h.starting[id] == epoch
}

// Observe records a change of a placement or of the block list. A suspect is cleared if its owner
// releases it or an operator unblocks it.
func (d *Deaths) Observe(c *fsm.Change, now lease.Instant) {
	if c.Type == fsm.BlockRemoved && c.Cause == fsm.CauseUnblock {
		delete(d.suspects, c.Block.Identity)
	}
	if c.Type != fsm.PlacementChanged {
		return
	}
	if c.Entry.Phase == placement.Settled && c.Before.Phase != placement.Settled {
		if h := d.hosts[c.Entry.Owner]; h != nil && h.starting == nil {
			if len(h.recent) < recentMax {
				h.recent = append(h.recent, c.Identity)
			}
			h.recent[h.added%recentMax] = c.Identity
			h.added++
			if _, ok := h.runs[c.Identity.Kind]; !ok {
				h.runs[strings.Clone(c.Identity.Kind)] = now
			}
		}
	}
	switch s := d.suspects[c.Identity]; {
	case s == nil:
	case c.Cause == fsm.CauseRelease && c.Before.Phase == placement.Settled:
		delete(d.suspects, c.Identity)
	case c.Entry.Owner != 0 && c.Entry.Epoch != c.Before.Epoch:
		s.started = now
	}
}

// Separate decides about the order for a new pending placement. If until is after now, the leader
// must hold the order back until then. If divert is set, it should pass the identity to its next
// candidate instead.
func (d *Deaths) Separate(
	v *snapshot.View, id placement.Identity, e placement.Entry, now lease.Instant,
) (until lease.Instant, divert bool) {
	s := d.suspects[id]
	if s == nil || s.separation == nil {
		return 0, false
	}
	x, owner := s.separation, v.Incarnation(e.Owner)
	s.separation = nil
	if owner == nil || (!x.anywhere && owner.ID != s.member) {
		return 0, false
	}
	if e.Attempt == 0 && hasNextCandidate(v, id, owner) {
		return now.Add(blockMin), true
	}
	if h := d.hosts[e.Owner]; h != nil && !x.anywhere {
		x.until = h.since.Add(blockMin) // a sole suspect waits only until the member has lived without it
	} else if x.until == 0 {
		x.until = now.Add(blockMin)
	}
	s.started = max(now, x.until)
	return x.until, false
}

// hasNextCandidate reports whether id gets another owner if its first candidate fails.
func hasNextCandidate(v *snapshot.View, id placement.Identity, first *placement.Member) bool {
	members, _ := v.WithRoom(id.Kind)
	return v.KindSettings(id.Kind).Attempts > 1 && slices.ContainsFunc(members, func(m *placement.Member) bool {
		return m.ID != first.ID && m.Health(id.Kind) == placement.Healthy
	})
}

// death is a member that has died, and the identities that it had.
type death struct {
	*host
	member *placement.Member
	had    map[placement.Identity]placement.Epoch
	// explained is set if the member lived on without a repeated suspect, and died soon after it got it.
	explained bool
}

// Died counts the deaths of those incarnations whose streams are broken, each at most once. v must
// still have their placements. It returns the blocks to add, and those that lift an earlier one.
func (d *Deaths) Died(v *snapshot.View, incarnations []placement.Incarnation, now lease.Instant) (blocks, lifts []*fsm.Block) {
	deaths := d.collect(v, incarnations)
	if len(deaths) == 0 {
		return nil, nil
	}
	unexplained := map[string][]*death{} // by kind
	for _, x := range deaths {
		if b := d.judge(v, x, now); b != nil {
			blocks = append(blocks, b)
		}
		for _, kind := range x.member.Kinds {
			if !x.explained {
				unexplained[kind] = append(unexplained[kind], x)
			}
		}
	}
	for id, s := range d.suspects {
		i := slices.IndexFunc(unexplained[id.Kind], func(x *death) bool { return x.had[id] == 0 })
		if i < 0 {
			continue
		}
		// Members of its kind die without it. It keeps one death, so that two identities that both
		// kill cannot acquit each other for ever.
		if b, ok := v.Block(snapshot.Subject{Identity: id}); ok && s.blocked && b.By == fsm.BlockedByCrashes {
			reason := fmt.Sprintf("lifted: %s died without it", unexplained[id.Kind][i].member.ID)
			lifts = append(lifts, newBlock(id, time.Millisecond, reason))
		}
		s.deaths, s.followed, s.block, s.blocked, s.separation = 1, 0, s.block/2, false, nil
	}
	blocks = slices.DeleteFunc(blocks, func(b *fsm.Block) bool { return !d.suspects[b.Identity].blocked })
	slices.SortFunc(lifts, func(a, b *fsm.Block) int { return a.Identity.Compare(b.Identity) })
	return blocks, lifts
}

// collect returns the new deaths among the incarnations. A member may own millions of identities, so
// only these count: what it was starting, its latest activations, kept identities and suspects.
func (d *Deaths) collect(v *snapshot.View, incarnations []placement.Incarnation) (deaths []*death) {
	byOwner := map[placement.Incarnation]*death{}
	add := func(id placement.Identity) {
		if e, _ := v.Lookup(id); e.Phase == placement.Settled && byOwner[e.Owner] != nil {
			byOwner[e.Owner].had[id] = e.Epoch
		}
	}
	for _, inc := range incarnations {
		if h, m := d.hosts[inc], v.Incarnation(inc); h != nil && h.starting != nil && !h.dead && m != nil {
			x := &death{host: h, member: m, had: maps.Clone(h.starting)}
			h.dead, byOwner[inc], deaths = true, x, append(deaths, x)
			for _, id := range h.recent {
				add(id)
			}
		}
	}
	if len(deaths) == 0 {
		return nil
	}
	for k := range v.KeptAfter("") {
		add(k.Identity)
	}
	for id := range d.suspects {
		add(id)
	}
	return deaths
}

// judge counts a death for the identities that the member had. If one of them stands out, judge
// returns its block. If several do, it sets half of them apart, so that the next death has fewer.
func (d *Deaths) judge(v *snapshot.View, x *death, now lease.Instant) *fsm.Block {
	var all, top []placement.Identity
	best := 0
	for _, id := range slices.SortedFunc(maps.Keys(x.had), placement.Identity.Compare) {
		s := d.suspects[id]
		if s == nil && len(d.suspects) < suspectsMax {
			s = &suspect{}
			d.suspects[id] = s
		}
		if s == nil || s.started > x.broke { // a kind that settles on placement may have got it later
			delete(x.had, id)
			continue
		}
		s.deaths++
		s.expires, all = max(s.expires, now.Add(suspectRetention)), append(all, id)
		rank := 2 * s.deaths
		if x.survivedWithout(s) {
			rank++
		}
		if rank > best {
			best, top = rank, top[:0]
		}
		if rank == best {
			top = append(top, id)
		}
	}
	deaths, sole := best/2, len(top) == 1
	x.explained = best%2 == 1 && !d.kindIsFatal(top[0], x, now)
	var block *fsm.Block
	if sole && deaths > deathsFree {
		block = d.convict(v, top[0], x)
	}
	for _, id := range all {
		s := d.suspects[id]
		s.member, s.epoch, s.separation = x.member.ID, x.had[id], nil
		_, isTop := slices.BinarySearchFunc(top, id, placement.Identity.Compare)
		if !isTop {
			s.deaths = max(1, min(s.deaths, deaths-1))
		}
		if !isTop || !sole {
			s.followed = 0
		}
	}
	if deaths >= deathsFree {
		apart := &separation{anywhere: !sole}
		for _, id := range top[:(len(top)+1)/2] {
			d.suspects[id].separation = apart
		}
	}
	return block
}

// survivedWithout reports whether the member lived much longer while a repeated suspect was away
// than it did with it.
func (x *death) survivedWithout(s *suspect) bool {
	without := min(s.started.Sub(x.since), max(s.block, blockMin))
	return s.deaths > 1 && without > survivalFactor*x.broke.Sub(s.started)
}

// kindIsFatal reports whether any identity of a suspect's kind might have caused a death, as in a bad
// release: another one has been blocked as well, and no member has survived with the kind. A member
// that survived while it ran none of the kind then says nothing about the suspect.
func (d *Deaths) kindIsFatal(id placement.Identity, x *death, now lease.Instant) bool {
	survival := max(provenAfter, survivalFactor*x.broke.Sub(d.suspects[id].started))
	for _, h := range d.hosts {
		end := now
		if h.starting != nil {
			end = h.broke
		}
		if since, ok := h.runs[id.Kind]; ok && end.Sub(since) > survival {
			return false
		}
	}
	for other, s := range d.suspects {
		if s.blocked && other.Kind == id.Kind && x.had[other] == 0 {
			return true
		}
	}
	return false
}

// convict returns the block for the only suspect of a death, or nil if an operator has blocked it.
func (d *Deaths) convict(v *snapshot.View, id placement.Identity, x *death) *fsm.Block {
	s, lasts := d.suspects[id], blockMin
	if s.member != x.member.ID {
		s.followed++
	}
	if x.explained || (s.followed > followedMin && s.member != x.member.ID) {
		lasts = min(max(2*s.block, blockMin), blockMax)
	}
	if v.Cluster.FeatureLevel < fsm.OfferLevel {
		lasts = min(lasts, shortBlock)
	}
	s.block, s.blocked, s.expires = max(s.block, lasts), true, s.expires.Add(lasts)
	if b, ok := v.Block(snapshot.Subject{Identity: id}); ok && b.By != fsm.BlockedByCrashes {
		return nil
	}
	return newBlock(id, lasts, fmt.Sprintf("%d of its owners died in a row; the last was %s", s.deaths, x.member.ID))
}

func newBlock(id placement.Identity, lasts time.Duration, reason string) *fsm.Block {
	return &fsm.Block{
		Subject: snapshot.Subject{Identity: id},
		By:      fsm.BlockedByCrashes,
		Lasts:   uint64(lasts.Milliseconds()),
		Reason:  reason,
	}
}

// Step discards expired suspects, about once per second. Below [fsm.OfferLevel] the state machine
// still lets a crash backoff grow to minutes, so Step returns commands that end such blocks.
func (d *Deaths) Step(v *snapshot.View, now lease.Instant) (commands []fsm.Body) {
	if now < d.nextSweep {
		return nil
	}
	d.nextSweep = now.Add(time.Second)
	maps.DeleteFunc(d.suspects, func(_ placement.Identity, s *suspect) bool { return now > s.expires })
	if v.Cluster.FeatureLevel >= fsm.OfferLevel {
		return nil
	}
	for b := range v.Blocks() {
		if longBlock(&b) > 0 && len(commands) < placement.BatchCommandsMax {
			commands = append(commands, &fsm.Unblock{Subject: b.Subject})
		}
	}
	return commands
}

// DiedWith returns the member that died while it had id, under the given epoch or a later one, or "".
func (d *Deaths) DiedWith(id placement.Identity, epoch placement.Epoch) placement.MemberID {
	if s := d.suspects[id]; s != nil && s.epoch >= epoch {
		return s.member
	}
	return ""
}

// Suspects returns the number of identities whose last two or more owners have died.
func (d *Deaths) Suspects() (n int) {
	for _, s := range d.suspects {
		if s.deaths > 1 {
			n++
		}
	}
	return n
}
