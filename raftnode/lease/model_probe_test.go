package lease

import (
	"fmt"
	"math/bits"
	"runtime/debug"
	"testing"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/raftnode/internal/consensus/termprobe"
)

// This file checks the rules of docs/internals/leases.md#term-probes. Unlike the other models, it has
// Raft's elections, logs and changes of servers, because the rules rest on them. Clocks play no part.
// There is one lookup and one probe, whose reports go to the real [termprobe.Tally].

const (
	probeServersMax = 4
	probeLogMax     = 4
)

// serverSet has one bit for each server.
type serverSet uint8

func only(i int) serverSet           { return 1 << i }
func (s serverSet) has(i int) bool   { return s&only(i) != 0 }
func (s serverSet) size() int        { return bits.OnesCount8(uint8(s)) }
func serverName(i int) (name string) { return "0123"[i : i+1] }

func (s serverSet) isMajorityOf(voters serverSet) bool { return 2*(s&voters).size() > voters.size() }

type probeEntry struct {
	term      uint8
	voters    serverSet // not zero if the entry changes the servers
	registers bool      // it records the new disk of the server that lost its own
}

// probeServer is Raft's state on one server.
type probeServer struct {
	term        uint8 // in memory
	durableTerm uint8
	votedIn     uint8     // the term of its last durable vote
	votes       serverSet // of a candidate: the votes that it has counted
	campaigns   bool
	leads       bool
	hasTenure   bool
	abstains    bool
	log         [probeLogMax]probeEntry // the entries after the first leader's Start
	length      uint8
	commit      uint8 // of a leader, also after it has stepped down
}

func (s *probeServer) lastTerm() uint8 {
	if s.length == 0 {
		return 0
	}
	return s.log[s.length-1].term
}

// enter makes the server a follower in a term, in memory only.
func (s *probeServer) enter(term uint8) {
	s.term, s.votes = term, 0
	s.campaigns, s.leads, s.hasTenure = false, false, false
}

type probeState struct {
	servers   [probeServersMax]probeServer
	committed uint8 // the highest index that any leader has committed
	crashes   uint8
	changes   uint8
	lostDisk  bool

	arrived  bool
	required uint8                  // committed, when the lookup arrived
	reports  [probeServersMax]uint8 // the terms that servers have reported
	began    bool
	index    uint8
	voters   serverSet
	stale    bool
}

// probeBounds limits a search. Server 0 leads term 1 at first. The probe is that of server prober, in term prober+1.
type probeBounds struct {
	servers, prober              int
	voters                       serverSet // at first
	terms, log, changes, crashes uint8
	losesDisk                    bool
}

type probeModel struct {
	probeBounds
	disabled string // a rule
	actionModel[probeState]
}

func (m *probeModel) add(do func(*probeState) bool, format string, args ...any) {
	m.actions = append(m.actions, action[probeState]{fmt.Sprintf(format, args...), do})
}

// latest returns the voters of a server's latest configuration, and whether it knows that to be committed.
func (m *probeModel) latest(s *probeServer) (voters serverSet, committed bool) {
	for i := s.length; i > 0; i-- {
		if v := s.log[i-1].voters; v != 0 {
			return v, i <= s.commit
		}
	}
	return m.voters, true
}

func (m *probeModel) propose(s *probeServer, e probeEntry) bool {
	if !s.leads || s.length == m.log {
		return false
	}
	e.term = s.term
	s.log[s.length] = e
	s.length++
	return true
}

// addElections adds the steps of server i as a candidate. A vote takes two steps, because the write
// of its term is deferred.
func (m *probeModel) addElections(i int) {
	m.add(func(s *probeState) bool {
		c := &s.servers[i]
		voters, _ := m.latest(c)
		if c.term >= m.terms || c.abstains || !voters.has(i) {
			return false
		}
		c.enter(c.term + 1)
		c.campaigns = true
		return true
	}, "%d campaigns", i)

	for j := range m.servers {
		m.add(func(s *probeState) bool {
			c, v := &s.servers[i], &s.servers[j]
			if !c.campaigns || v.term >= c.term {
				return false
			}
			v.enter(c.term)
			return true
		}, "%d enters the term of %d", j, i)

		m.add(func(s *probeState) bool {
			c, v := &s.servers[i], &s.servers[j]
			hasLessLog := c.lastTerm() < v.lastTerm() || c.lastTerm() == v.lastTerm() && c.length < v.length
			mayVote := v.term == c.term && v.votedIn < c.term && !v.abstains
			if !c.campaigns || !mayVote || hasLessLog || v.campaigns && i != j {
				return false
			}
			v.votedIn = v.term
			if m.disabled != "P4 durable" {
				v.durableTerm = v.term
			}
			c.votes |= only(j)
			if voters, _ := m.latest(c); c.votes.has(i) && c.votes.isMajorityOf(voters) {
				c.enter(c.term)
				c.leads = true
			}
			return true
		}, "%d votes for %d", j, i)
	}
}

// addLeadership adds the steps of server i as a leader.
func (m *probeModel) addLeadership(i int) {
	m.add(func(s *probeState) bool { return m.propose(&s.servers[i], probeEntry{}) }, "%d proposes a Start or a command", i)
	m.add(func(s *probeState) bool {
		return s.lostDisk && s.servers[i].hasTenure && m.propose(&s.servers[i], probeEntry{registers: true})
	}, "%d registers the new disk", i)
	m.add(func(s *probeState) bool { return m.commit(s, i) }, "%d commits", i)
	m.add(func(s *probeState) bool { // another can begin in the same term, with the next commit
		s.servers[i].hasTenure = false
		return i == m.prober
	}, "the tenure of %d ends", i)

	for j := range m.servers {
		if j == i {
			continue
		}
		m.add(func(s *probeState) bool {
			l := &s.servers[i]
			voters, committed := m.latest(l)
			s.changes++
			return s.changes <= m.changes && committed && l.hasTenure && m.propose(l, probeEntry{voters: voters ^ only(j)})
		}, "%d promotes or removes %d", i, j)
		m.add(func(s *probeState) bool { return replicate(&s.servers[i], &s.servers[j]) }, "%d replicates to %d", i, j)
	}
}

func replicate(l, f *probeServer) bool {
	if !l.leads || f.term > l.term {
		return false
	}
	f.enter(l.term)
	f.durableTerm = l.term
	f.log, f.length = l.log, l.length
	for _, e := range l.log[:l.commit] {
		f.abstains = f.abstains && !e.registers
	}
	return true
}

// commit commits the next entry of the leader's own term that a majority has.
func (m *probeModel) commit(s *probeState, leader int) bool {
	l := &s.servers[leader]
	if !l.leads {
		return false
	}
	voters, _ := m.latest(l)
	for index := l.commit + 1; index <= l.length; index++ {
		var acks serverSet
		for j := range m.servers {
			f := &s.servers[j] // it may have left the term since it acknowledged the entry
			if !f.abstains && f.log[index-1].term == l.term {
				acks |= only(j)
			}
		}
		if acks.isMajorityOf(voters) {
			l.commit, l.hasTenure = index, true
			s.committed = max(s.committed, index)
			return true
		}
	}
	return false
}

func (m *probeModel) addFaults(i int) {
	m.add(func(s *probeState) bool {
		v := &s.servers[i]
		v.enter(v.durableTerm)
		v.commit = 0
		s.crashes++
		return s.crashes <= m.crashes
	}, "%d restarts", i)
	m.add(func(s *probeState) bool {
		enabled := m.losesDisk && !s.lostDisk
		s.servers[i] = probeServer{abstains: true}
		s.lostDisk = true
		return enabled
	}, "%d loses its disk", i)
}

// addProbe adds the lookup and its probe. A report may precede the probe, as that of the follower with
// the lookup does, and may be delayed for any time.
func (m *probeModel) addProbe() {
	term := uint8(m.prober + 1)
	m.add(func(s *probeState) bool {
		enabled := !s.arrived
		s.arrived, s.required = true, s.committed
		return enabled
	}, "the lookup arrives")

	m.add(func(s *probeState) bool {
		l := &s.servers[m.prober]
		isReady := l.hasTenure || l.leads && m.disabled == "P2 tenure"
		if s.began || !isReady || l.term != term || !s.arrived && m.disabled != "P1 index" {
			return false
		}
		s.began, s.index = true, l.commit
		s.voters, _ = m.latest(l)
		if m.disabled == "P2 voters" {
			s.voters = m.voters
		}
		s.reports[m.prober] = term
		return true
	}, "the probe begins")

	for i := range m.servers {
		m.add(func(s *probeState) bool {
			v := &s.servers[i]
			tooEarly := !s.arrived && m.disabled != "P1 report"
			silent := v.abstains && m.disabled != "P4 abstains"
			if i == m.prober || s.reports[i] != 0 || tooEarly || silent {
				return false
			}
			s.reports[i] = v.term
			if m.disabled == "P3 term" {
				s.reports[i] = term
			}
			return true
		}, "%d reports", i)
	}

	m.add(func(s *probeState) bool {
		s.stale = s.index < s.required
		return s.arrived && s.began && m.confirmed(s, term)
	}, "the lookup is served")
}

// confirmed runs the real Tally.
func (m *probeModel) confirmed(s *probeState, term uint8) bool {
	var voters []string
	for i := range m.servers {
		if s.voters.has(i) {
			voters = append(voters, serverName(i))
		}
	}
	tally := termprobe.NewTally(uint64(term), voters)
	for i := range m.servers {
		name := serverName(i)
		if !s.voters.has(i) && m.disabled == "P3 voter" {
			name = voters[1] // the report counts as if a voter had made it
		}
		report := termprobe.Report{Server: name, Term: uint64(s.reports[i])}
		tally.Add(report)
		tally.Add(report) // it must count once
	}
	return tally.Confirmed()
}

func newProbeModel(b probeBounds, disabled string) *probeModel {
	m := &probeModel{probeBounds: b, disabled: disabled}
	for i := range b.servers {
		m.first.servers[i] = probeServer{term: 1, durableTerm: 1, votedIn: 1}
		m.addElections(i)
		m.addLeadership(i)
		m.addFaults(i)
	}
	m.first.servers[0].leads, m.first.servers[0].hasTenure = true, true
	m.addProbe()
	m.violation = func(s *probeState) string {
		if s.stale {
			return "the read index misses an entry that was committed before the lookup arrived"
		}
		return ""
	}
	return m
}

var (
	probeElection  = probeBounds{servers: 3, voters: 0b111, terms: 2, log: 1}
	probeSuccessor = probeBounds{servers: 3, voters: 0b111, terms: 2, log: 2, prober: 1}
	probeFaults    = probeBounds{servers: 3, voters: 0b111, terms: 2, log: 1, crashes: 1, losesDisk: true}
	probeNonVoter  = probeBounds{servers: 4, voters: 0b111, terms: 2, log: 1}
	probeGrowth    = probeBounds{servers: 3, voters: 0b001, terms: 2, log: 3, changes: 2}

	wholeProbeRuns = []probeBounds{
		probeFaults, probeNonVoter, probeGrowth,
		{servers: 3, voters: 0b111, terms: 2, log: 3, changes: 2},
		{servers: 3, voters: 0b111, terms: 2, log: 2, losesDisk: true},
		{servers: 3, voters: 0b111, terms: 3, log: 2, prober: 1},
		{servers: 4, voters: 0b111, terms: 2, log: 2, changes: 1},
	}
)

func TestModel_Probe(t *testing.T) {
	runs := []probeBounds{probeElection, probeSuccessor}
	if *whole {
		debug.SetMemoryLimit(7 << 30)
		runs = append(runs, wholeProbeRuns...)
	}
	for _, b := range runs {
		t.Logf("%+v", b)
		newProbeModel(b, "").verify(t, "", "the lookup is served", "1 commits", "the tenure of "+serverName(b.prober)+" ends")
	}
}

func TestModel_ProbeNeedsEachRule(t *testing.T) {
	longtest.Skip(t)
	for rule, b := range map[string]probeBounds{
		"P1 index": probeElection, "P1 report": probeElection,
		"P2 tenure": probeSuccessor, "P2 voters": probeGrowth,
		"P3 term": probeElection, "P3 voter": probeNonVoter,
		"P4 durable": probeFaults, "P4 abstains": probeFaults,
	} {
		newProbeModel(b, rule).verify(t, rule)
	}
}
