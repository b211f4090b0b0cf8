package lease

import (
	"fmt"
	"testing"
	"time"

	"github.com/berth/berth/placement"
)

// The model of outages checks the rules in lookupclient/client_lastknown.go. Member A owns one
// identity until it releases it or expires, and member B then takes over. The leader's deadlines come
// from [Members], and A's clock may skip a tick in each lease. A caller may be partitioned from the
// servers at any time. There is one leader at a time: the model of member leases covers deposed ones.

// The two leases, in ticks.
const shortTTL, longTTL = 1, 4

// outageRule is a part of a rule that the model can disable.
type outageRule string

const (
	triesCache      outageRule = "U1 cache"
	triesSurvivor   outageRule = "U1 stale lookup"
	keepsEntry      outageRule = "U2 entry stays"
	ownerChecks     outageRule = "U3 owner checks"
	needsMark       outageRule = "U3 mark"
	idleNeedsStream outageRule = "U4 idle"
	neverEndsEarly  outageRule = "U5 no early end"
	leaderWaits     outageRule = "U6 new leader"
	loweringWaits   outageRule = "U6 lowering"
	restoreWaits    outageRule = "U6 restore"
	restoreMargin   outageRule = "U6 restore's drift margin"
)

type outageModel struct{ disabled outageRule }

// outageState holds times as the ticks that are left.
type outageState struct {
	leader, survivor, restored bool  // a survivor is a server without a leader
	ttl, maxTTL                uint8 // of this tenure; replicated
	deadline, lowerIn, startIn uint8
	expired, bActs             bool

	lease, age, grant      uint8 // age and grant belong to the outstanding keepalive
	asked, stream          bool
	slow, askedSlow        bool // A's clock has skipped a tick of the lease; of the keepalive
	dead, released, reused bool // reused: another process has A's address

	cached               bool // the caller's cache names A
	wasActive, wasCached bool // when the outage began
}

func (s *outageState) aRuns() bool { return !s.dead && s.lease > 0 }
func (s *outageState) aActs() bool { return s.aRuns() && !s.released }

func (s *outageState) endKeepalive() {
	s.asked, s.askedSlow = false, false
	s.age, s.grant = 0, 0
}

func (s *outageState) tickServers() {
	for _, left := range []*uint8{&s.deadline, &s.lowerIn, &s.startIn} {
		*left -= min(*left, 1)
	}
}

// table returns the table of a tenure that begins now, with A as incarnation 1.
func (s *outageState) table(longest uint8) *Members {
	return NewMembers(present, time.Duration(longest)*tick, time.Duration(s.ttl)*tick, []placement.Incarnation{1})
}

func stretchedTicks(n uint8) uint8 { return until(present.Add(Stretch(time.Duration(n) * tick))) }

// outageSteps change a copy of the state, and report whether they were enabled.
var outageSteps = []struct {
	name string
	take func(m *outageModel, s *outageState) bool
}{
	{"tick", func(_ *outageModel, s *outageState) bool {
		s.tickServers()
		s.lease -= min(s.lease, 1)
		if s.asked {
			s.age = min(s.age+1, longTTL)
		}
		return true
	}},
	{"tick, not on A's clock", func(_ *outageModel, s *outageState) bool {
		enabled := s.aRuns() && !s.slow
		s.tickServers()
		s.slow, s.askedSlow = true, s.asked
		return enabled
	}},
	{"A sends a keepalive", func(_ *outageModel, s *outageState) bool {
		s.asked = true
		return s.aRuns() && s.stream
	}},
	{"the leader grants it", func(_ *outageModel, s *outageState) bool {
		if !s.asked || s.grant > 0 || !s.leader || s.restored {
			return false
		}
		t := s.table(s.ttl)
		t.deadlines[1] = ahead(s.deadline)
		granted := t.Answer(1, !s.expired, present)
		s.grant, s.deadline = s.ttl, until(t.deadlines[1])
		return granted
	}},
	{"A renews its lease", func(_ *outageModel, s *outageState) bool {
		enabled := s.aRuns() && s.grant > 0
		if s.grant > s.age+s.lease {
			s.lease, s.slow = s.grant-s.age, s.askedSlow
		}
		s.endKeepalive()
		return enabled
	}},
	{"A's stream breaks", func(_ *outageModel, s *outageState) bool {
		s.stream = false
		s.endKeepalive()
		return true
	}},
	{"A resumes", func(_ *outageModel, s *outageState) bool {
		s.stream = true
		return s.aRuns() && s.leader && !s.restored
	}},
	{"A stops the idle activation", func(m *outageModel, s *outageState) bool {
		s.released = true
		s.wasActive = s.wasActive && !s.stream // A has yet to notice the outage
		return s.aRuns() && (s.stream || m.disabled == idleNeedsStream)
	}},
	{"A dies", func(_ *outageModel, s *outageState) bool {
		s.dead, s.stream = true, false
		s.lease, s.slow = 0, false
		s.endKeepalive()
		return true
	}},
	{"another process takes A's address", func(_ *outageModel, s *outageState) bool {
		s.reused = true
		return s.dead
	}},
	{"a server fails", func(_ *outageModel, s *outageState) bool {
		if s.leader {
			s.wasActive, s.wasCached = s.aActs(), s.cached
		}
		s.leader, s.survivor = false, s.leader
		s.deadline, s.lowerIn = 0, 0
		return true
	}},
	{"a leader with the short lease begins", func(m *outageModel, s *outageState) bool { return m.elect(s, shortTTL) }},
	{"a leader with the long lease begins", func(m *outageModel, s *outageState) bool { return m.elect(s, longTTL) }},
	{"the leader lowers the maximum", func(m *outageModel, s *outageState) bool {
		s.maxTTL = s.ttl
		return s.leader && (s.lowerIn == 0 || m.disabled == loweringWaits)
	}},
	{"the cluster is restored", (*outageModel).restore},
	{"A expires", func(m *outageModel, s *outageState) bool {
		s.expired = true
		early := m.disabled == neverEndsEarly && !s.stream
		return s.leader && (s.deadline == 0 || early)
	}},
	{"B starts", func(_ *outageModel, s *outageState) bool {
		s.bActs = true
		return s.leader && (s.expired || s.released)
	}},
	{"the caller looks up the owner", func(_ *outageModel, s *outageState) bool {
		s.cached = !s.expired && !s.bActs
		return s.leader
	}},
	{"one attempt of the caller fails", func(m *outageModel, s *outageState) bool {
		s.cached = s.cached && !s.leader && m.disabled != keepsEntry
		return true
	}},
}

func (m *outageModel) elect(s *outageState, ttl uint8) bool {
	if s.leader || s.startIn > 0 {
		return false
	}
	s.leader, s.survivor = true, false
	s.wasActive, s.wasCached = false, false
	s.ttl, s.maxTTL = ttl, max(s.maxTTL, ttl)
	longest := s.maxTTL
	if m.disabled == leaderWaits {
		longest = ttl
	}
	s.deadline = until(s.table(longest).deadlines[1])
	s.lowerIn = stretchedTicks(s.maxTTL)
	return true
}

// restore assumes that the snapshot or the new server's flag has the longest lease.
func (m *outageModel) restore(s *outageState) bool {
	if s.leader || s.survivor || s.restored {
		return false
	}
	switch m.disabled {
	case restoreWaits:
		s.startIn = stretchedTicks(shortTTL)
	case restoreMargin:
		s.startIn = s.maxTTL
	default:
		s.startIn = stretchedTicks(s.maxTTL)
	}
	s.restored, s.expired = true, true
	s.maxTTL = 0
	return true
}

// triesA reports whether a caller that reaches no leader sends its request to A's address.
func (m *outageModel) triesA(s *outageState) bool {
	fromCache := s.cached && m.disabled != triesCache
	fromSurvivor := s.survivor && m.disabled != triesSurvivor
	return fromCache || fromSurvivor
}

// served reports whether that caller accepts a response.
func (m *outageModel) served(s *outageState) bool {
	switch {
	case !m.triesA(s):
		return false
	case s.dead:
		return s.reused && m.disabled == needsMark
	}
	return s.aActs() || m.disabled == ownerChecks
}

func (m *outageModel) judge(s *outageState) (violated string) {
	known := s.wasCached || s.survivor
	switch {
	case s.aActs() && s.bActs:
		return "two members act"
	case m.served(s) && (s.bActs || s.dead):
		return "the caller accepts a response that is not the owner's"
	case s.wasActive && known && s.aRuns() && !m.served(s):
		return "the identity is unserved within its owner's lease"
	}
	return ""
}

func (*outageModel) start() outageState {
	return outageState{leader: true, stream: true, ttl: shortTTL, maxTTL: shortTTL, lease: shortTTL, deadline: stretchedTicks(shortTTL)}
}

func (*outageModel) codes() (codes []uint16) {
	for i := range outageSteps {
		codes = append(codes, uint16(i))
	}
	return codes
}

func (m *outageModel) step(s outageState, code uint16) (outageState, bool, string) {
	if !outageSteps[code].take(m, &s) {
		return s, false, ""
	}
	return s, true, m.judge(&s)
}

func (*outageModel) describe(code uint16) string { return outageSteps[code].name }
func (*outageModel) show(s *outageState) string  { return fmt.Sprintf("%+v", *s) }

// Situations that the search must reach.
const (
	reachServedAlone  = "a caller is served without any server, under the long lease"
	reachStaleCaller  = "a caller tries A after B has started"
	reachShorterLease = "A has the long lease under a leader with the short one"
)

func (m *outageModel) reach(s *outageState, seen map[string]uint64) {
	switch {
	case !s.leader && !s.survivor && s.lease > shortTTL && m.served(s):
		seen[reachServedAlone]++
	case s.bActs && m.triesA(s):
		seen[reachStaleCaller]++
	case s.leader && s.lease > s.ttl:
		seen[reachShorterLease]++
	}
}

func TestModel_Outage(t *testing.T) {
	f, trace := searched[outageState](&outageModel{}, mostStates)
	t.Log(line("outage", "", &f))
	if !f.all {
		t.Fatalf("the search did not finish without a violation:\n%s", trace)
	}
	for _, situation := range []string{reachServedAlone, reachStaleCaller, reachShorterLease} {
		if f.reached[situation] == 0 {
			t.Errorf("not reached: %s", situation)
		}
	}
}

// Without any one part of a rule, the search finds a violation.
func TestModel_OutageRules(t *testing.T) {
	for _, r := range []outageRule{
		triesCache, triesSurvivor, keepsEntry, ownerChecks, needsMark, idleNeedsStream, neverEndsEarly,
		leaderWaits, loweringWaits, restoreWaits, restoreMargin,
	} {
		f, _ := searched[outageState](&outageModel{r}, mostStates)
		t.Log(line("outage", "without "+string(r), &f))
		if f.violated == "" {
			t.Errorf("without %s: got no violation, want one", r)
		}
	}
}
