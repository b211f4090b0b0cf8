package lease

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/placement"
)

// This file checks the rules of docs/internals/leases.md#takeover. No lease expires in these models, so only a
// declaration ends an incarnation, and clock drift does not matter. The tests of package runrecord
// check what the models assume about the kernel's locks.

// action is a step of an actionModel. It changes the state in place, and reports whether it was
// enabled.
type action[S any] struct {
	name string
	do   func(s *S) bool
}

// actionModel is a [model] that is given as a list of actions.
type actionModel[S comparable] struct {
	first     S
	actions   []action[S]
	violation func(*S) string
	taken     map[string]bool
}

func (m *actionModel[S]) start() S                    { return m.first }
func (m *actionModel[S]) describe(code uint16) string { return m.actions[code].name }
func (m *actionModel[S]) show(s *S) string            { return fmt.Sprintf("%+v", *s) }
func (m *actionModel[S]) reach(*S, map[string]uint64) {}

func (m *actionModel[S]) codes() (codes []uint16) {
	for i := range m.actions {
		codes = append(codes, uint16(i))
	}
	return codes
}

func (m *actionModel[S]) step(s S, code uint16) (S, bool, string) {
	if !m.actions[code].do(&s) {
		return s, false, ""
	}
	m.taken[m.actions[code].name] = true
	return s, true, m.violation(&s)
}

// verify requires a violation if a rule is disabled. Otherwise it requires none, and that the search
// has taken the useful actions.
func (m *actionModel[S]) verify(t *testing.T, disabled string, useful ...string) {
	t.Helper()
	m.taken = map[string]bool{}
	f, trace := searched[S](m, mostStates)
	t.Log(line(t.Name(), disabled, &f))
	if disabled != "" && f.violated == "" {
		t.Errorf("without %s: got no violation in %d states, want one", disabled, f.states)
	}
	if disabled == "" && !f.all {
		t.Errorf("the search did not finish without a violation:\n%s", trace)
	}
	for _, name := range useful {
		if !m.taken[name] {
			t.Errorf("never taken, so the search means little: %s", name)
		}
	}
}

// facts is the state of the takeover model: a set of statements about one incarnation.
type facts uint32

const (
	isAgent facts = 1 << iota
	onFileServer
	processRuns
	memberOpen
	callbackRuns
	commandRuns // of an agent's service
	childRuns
	recordLocked
	recordWritten
	recordWithdrawn
	readerHasRead
	readerHasLock
	proven // a reader has its proof
	copiedFile
	clonedVolume
	connected
	successorRuns
	twinRuns // it has the same name and number in a new cluster
	declared // the message may arrive at any later time, and repeatedly
	markedToExpire
	hasEnded
	otherHasEnded

	serviceRuns = commandRuns | childRuns
	mayAct      = memberOpen | callbackRuns | serviceRuns
)

func takeoverModel(first facts, disabled string) *actionModel[facts] {
	by := func(rule string, f facts) facts { // f, as long as the rule holds
		if rule == disabled {
			return 0
		}
		return f
	}
	without := func(rule string, f facts) facts { return f &^ by(rule, f) }
	m := &actionModel[facts]{first: first | processRuns | memberOpen | connected}
	for _, a := range []struct {
		name                  string
		all, none, set, clear facts
	}{
		{"lock", memberOpen, recordWithdrawn | by("T3 file system", onFileServer), recordLocked, 0},
		{"write", memberOpen | by("T2 lock first", recordLocked), recordWithdrawn, recordWritten, 0},
		{"withdraw", processRuns | recordLocked, 0, recordWithdrawn, by("T2 empty first", recordWritten)},
		{"unlock", recordWithdrawn, 0, 0, recordLocked},
		{"the file server drops the lock", onFileServer, 0, 0, recordLocked},
		{"copy the file", recordWritten, 0, copiedFile, 0},
		{"clone the volume", recordWritten, 0, clonedVolume, 0},

		{"a callback starts", memberOpen, isAgent, callbackRuns, 0},
		{"the callback returns", 0, 0, 0, callbackRuns},
		{"Close", memberOpen, 0, 0, memberOpen | without("T2 Close", recordLocked)},
		{"the process dies", 0, 0, 0, processRuns | memberOpen | callbackRuns | recordLocked},
		{"the command forks", commandRuns, 0, childRuns, 0},
		{"the command dies", 0, 0, 0, commandRuns},
		{"the child dies", 0, 0, 0, childRuns},
		{"the stream breaks", 0, 0, 0, connected},
		{"resume", memberOpen, markedToExpire | hasEnded, connected, 0},

		{"read", recordWritten, 0, readerHasRead, 0},
		{"try the lock", readerHasRead, recordLocked, readerHasLock, 0},
		{"read again", readerHasLock | by("T3 read again", recordWritten), 0, proven, 0},
		{"read the copy", copiedFile, 0, without("T3 inode", proven), 0},
		{"read the clone", clonedVolume, 0, without("T3 boot ID", proven), 0},

		{"the agent declares", isAgent | processRuns, commandRuns | by("T1 children", childRuns) | by("T1 Close", memberOpen), declared, 0},
		{"the reaper declares", proven, by("T4 reaper", isAgent), declared, 0},
		{"the next container declares", proven | isAgent, by("T4 PID 1", serviceRuns), declared, 0},

		{"a successor joins", 0, twinRuns, successorRuns, 0},
		{"a new cluster forms", 0, mayAct, twinRuns, successorRuns | connected | markedToExpire},
		{"the leader marks it", declared, connected | twinRuns, markedToExpire, 0},
		{"the leader changes", 0, 0, 0, connected | markedToExpire},
		{"the expiry commits", markedToExpire, 0, hasEnded, 0},
		{"the declaration meets the successor", declared | successorRuns, 0, without("T5 incarnation", otherHasEnded), 0},
		{"the declaration meets the twin", declared | twinRuns, 0, without("T5 cluster", otherHasEnded), 0},
	} {
		m.actions = append(m.actions, action[facts]{a.name, func(s *facts) bool {
			enabled := *s&a.all == a.all && *s&a.none == 0
			*s = *s&^a.clear | a.set
			return enabled
		}})
	}
	m.violation = func(s *facts) string {
		endedTooSoon := *s&hasEnded != 0 && *s&mayAct != 0
		if endedTooSoon || *s&otherHasEnded != 0 {
			return "an incarnation has ended while it may act"
		}
		return ""
	}
	return m
}

func TestModel_Takeover(t *testing.T) {
	const member, agent = facts(0), isAgent | commandRuns
	takeoverModel(member, "").verify(t, "", "the reaper declares", "the expiry commits")
	takeoverModel(agent, "").verify(t, "", "the agent declares", "the next container declares", "the expiry commits")
	takeoverModel(onFileServer, "").verify(t, "")
	for rule, first := range map[string]facts{
		"T1 children": agent, "T1 Close": agent,
		"T2 lock first": member, "T2 empty first": member, "T2 Close": member,
		"T3 read again": member, "T3 inode": member, "T3 boot ID": member, "T3 file system": onFileServer,
		"T4 reaper": agent, "T4 PID 1": agent,
		"T5 incarnation": member, "T5 cluster": member,
	} {
		takeoverModel(first, rule).verify(t, rule)
	}
}

// The brake's model counts in ticks. A restart takes at most as long as a default lease to expire.
const (
	brakeTick    = 1250 * time.Millisecond
	restartTicks = 5
	windowTicks  = uint8(brakeWindow / brakeTick)
)

// brakeState has three members, and a key that kills each owner.
type brakeState struct {
	down   [3]uint8 // ticks until the restart
	recent [3]uint8 // ticks until the member's last death leaves the window
	orphan bool     // the key's owner has died, and has not ended
	owner  uint8
	waited uint8 // ticks since then
}

// delayed runs the real Brake.
func (s *brakeState) delayed() bool {
	member := func(i uint8) *placement.Member {
		return &placement.Member{ID: placement.MemberID("abc"[i : i+1]), Kinds: []string{"cart"}}
	}
	at := func(tick uint8) Instant { return Instant(time.Duration(tick) * brakeTick) }
	oldestFirst := []uint8{0, 1, 2}
	slices.SortFunc(oldestFirst, func(a, b uint8) int { return int(s.recent[a]) - int(s.recent[b]) })
	var b Brake
	for _, i := range oldestFirst {
		b.RecordDeath(member(i), at(s.recent[i]))
	}
	return b.Delays(member(s.owner), at(windowTicks-s.waited), at(windowTicks))
}

func (s *brakeState) tick() bool {
	for i := range s.down {
		s.down[i] = max(s.down[i], 1) - 1
		s.recent[i] = max(s.recent[i], 1) - 1
	}
	if s.orphan {
		s.waited = min(s.waited+1, restartTicks)
	}
	return true
}

func (s *brakeState) free() bool {
	s.recent[s.owner] = windowTicks
	*s = brakeState{down: s.down, recent: s.recent}
	return true
}

func brakeModel(disabled string) *actionModel[brakeState] {
	m := &actionModel[brakeState]{actions: []action[brakeState]{
		{"tick", (*brakeState).tick},
		{"the reaper declares", func(s *brakeState) bool { return s.orphan && (disabled == "T6" || !s.delayed()) && s.free() }},
		{"the successor declares", func(s *brakeState) bool { return s.orphan && s.down[s.owner] == 0 && s.free() }},
	}}
	for i := range uint8(3) {
		for _, restart := range []uint8{1, 3, restartTicks} {
			m.actions = append(m.actions, action[brakeState]{fmt.Sprintf("the key kills %d for %d ticks", i, restart), func(s *brakeState) bool {
				enabled := !s.orphan && s.down[i] == 0
				s.orphan, s.owner = true, i
				s.down[i] = restart
				return enabled
			}})
		}
	}
	m.violation = func(s *brakeState) string {
		if slices.Min(s.down[:]) > 0 {
			return "all members are down"
		}
		return ""
	}
	return m
}

func TestModel_Brake(t *testing.T) {
	brakeModel("").verify(t, "", "the reaper declares", "the successor declares")
	brakeModel("T6").verify(t, "T6")
}
