package check

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/checktest"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/replay"
	"github.com/berth/berth/placement"
)

// corruptible is a valid history and log that a test case corrupts.
type corruptible struct {
	t      *testing.T
	events []history.Event
	log    *replay.Timeline
	ops    []history.Op
}

// answer returns the result event of op.
func (s *corruptible) answer(op *history.Op) *history.Event {
	for i := range s.events {
		if e := &s.events[i]; e.OK != nil && e.OK.Op == op.Op || e.Fail != nil && e.Fail.Op == op.Op || e.Unknown != nil && e.Unknown.Op == op.Op {
			return e
		}
	}
	s.t.Fatalf("operation %d has no answer", op.Op)
	return nil
}

// blocks reports whether op is a Block.
func (s *corruptible) blocks(op uint64) bool {
	return slices.ContainsFunc(s.ops, func(x history.Op) bool { return x.Op == op && x.F == history.Block })
}

// blockedAt returns the log index of the first Block.
func (s *corruptible) blockedAt() uint64 {
	return s.ops[slices.IndexFunc(s.ops, func(x history.Op) bool { return x.F == history.Block })].Answer.Read.Index
}

// lookupWhileBlocked returns the log index of the lookup that ran while the identity was blocked.
func (s *corruptible) lookupWhileBlocked() uint64 {
	return s.ops[slices.IndexFunc(s.ops, func(x history.Op) bool { return x.Identity == "cart/blocked" })].Answer.Read.Index
}

// placedWhileBlocked appends a result which shows that the blocked identity was placed the given
// number of indexes after its block.
func (s *corruptible) placedWhileBlocked(after uint64) {
	i := s.find(func(e *history.Event) bool { return e.Phase != nil && e.Phase.Name == history.PhaseTeardown })
	op := uint64(len(s.ops) + 1)
	call := history.Call{Op: op, Client: "late", F: history.Lookup, Identity: "cart/blocked", Level: history.Stale}
	a := history.Answer{Op: op, Phase: history.Settled, Member: "m1", Epoch: uint64(placement.MakeEpoch(0, s.blockedAt()+after, 0))}
	at := s.events[i].At
	s.events = slices.Insert(s.events, i, history.Event{At: at, Invoke: &call}, history.Event{At: at, OK: &a})
}

// beforeTeardown inserts an event at the end of the run.
func (s *corruptible) beforeTeardown(e history.Event) {
	i := s.find(func(e *history.Event) bool { return e.Phase != nil && e.Phase.Name == history.PhaseTeardown })
	e.At = s.events[i].At
	s.events = slices.Insert(s.events, i, e)
}

// placed returns a Place that created a placement which a lookup also saw.
func (s *corruptible) placed() *history.Op {
	i := slices.IndexFunc(s.ops, func(made history.Op) bool {
		return made.Answer.Created && slices.ContainsFunc(s.ops, func(x history.Op) bool { return settledLookup(&x) && x.Answer.Epoch == made.Answer.Epoch })
	})
	return &s.ops[i]
}

// reject changes the result of an applied operation to a rejection.
func (s *corruptible) reject(op *history.Op, reason string) {
	e := s.answer(op)
	e.OK, e.Fail = nil, &history.Answer{Op: op.Op, Reason: reason}
}

// find returns the index of the first event that satisfies want.
func (s *corruptible) find(want func(*history.Event) bool) int {
	i := slices.IndexFunc(s.events, func(e history.Event) bool { return want(&e) })
	if i < 0 {
		s.t.Fatal("the history has no such event")
	}
	return i
}

// usage returns a server's initial or final resource usage.
func (s *corruptible) usage(server string, final bool) *history.Usage {
	return s.events[s.find(func(e *history.Event) bool {
		return e.Usage != nil && e.Usage.Server == server && e.Usage.Final == final
	})].Usage
}

// restored returns the event that describes the restored cluster.
func (s *corruptible) restored() *history.Restored {
	return s.events[s.find(func(e *history.Event) bool { return e.Restored != nil })].Restored
}

// newest returns the highest log index in any result. If below is not zero, it considers only lower
// indexes.
func (s *corruptible) newest(below uint64) (index uint64) {
	for i := range s.ops {
		if r := s.ops[i].Answer.Read; r != nil && (below == 0 || r.Index < below) {
			index = max(index, r.Index)
		}
	}
	return index
}

// inTerm2 sets the term of all results at index to 2, and returns their proofs.
func (s *corruptible) inTerm2(index uint64) (proofs []*history.Proof) {
	for i := range s.ops {
		if r := s.ops[i].Answer.Read; r != nil && r.Index == index {
			r.Term, proofs = 2, append(proofs, r)
		}
	}
	return proofs
}

// pairs calls f for each pair of operations that saw the same identity settled, earlier one first,
// until f returns true.
func (s *corruptible) pairs(f func(a, b *history.Op) bool) {
	for i := range s.ops {
		for j := range s.ops[i+1:] {
			a, b := &s.ops[i], &s.ops[i+1+j]
			if a.Identity != "" && a.Identity == b.Identity && a.Outcome == history.OutcomeOK && b.Outcome == history.OutcomeOK && f(a, b) {
				return
			}
		}
	}
	s.t.Fatal("the history has no such operations")
}

func settledLookup(op *history.Op) bool {
	return op.F == history.Lookup && op.Answer.Phase == history.Settled && op.Answer.Read != nil && !op.Final
}

// holdPair returns two consecutive holds of one identity or lock.
func (s *corruptible) holdPair(lock bool) (a, b *history.Event) {
	for i := range s.events {
		for j := range s.events {
			x, y := s.events[i].Hold, s.events[j].Hold
			if x != nil && y != nil && x.Identity == y.Identity && x.Lock == y.Lock && (x.Lock != "") == lock && x.To < y.From && x.Epoch != y.Epoch && y.From < y.To {
				return &s.events[i], &s.events[j]
			}
		}
	}
	s.t.Fatal("the history has no two holds of one thing")
	return nil, nil
}

// streamEvents returns the indexes in s.events of the events of stream 1.
func (s *corruptible) streamEvents() (at []int) {
	for i := range s.events {
		if w := s.events[i].Watch; w != nil && w.What == history.WatchEvent && w.Stream == 1 {
			at = append(at, i)
		}
	}
	return at
}

var corruptions = []struct {
	name string
	// want lists exactly the checkers that must reject the history.
	want  string
	spoil func(s *corruptible)
}{
	{"a lookup returns an ended placement", "order linearizable", func(s *corruptible) {
		s.pairs(func(a, b *history.Op) bool {
			if !settledLookup(a) || !settledLookup(b) || a.Answer.Epoch >= b.Answer.Epoch {
				return false
			}
			// Another operation must have seen the later epoch before this lookup was invoked.
			if !slices.ContainsFunc(s.ops, func(x history.Op) bool {
				return x.Identity == a.Identity && x.Outcome == history.OutcomeOK && x.Answer.Epoch == b.Answer.Epoch && x.Answer.Phase == history.Settled && x.End < b.Begin
			}) {
				return false
			}
			number := s.answer(b).OK.Op
			*s.answer(b).OK = a.Answer
			s.events[s.find(func(e *history.Event) bool { return e.OK != nil && e.OK.Op == a.Op && e.At == b.End })].OK.Op = number
			return true
		})
	}},
	{"a move returns the previous placement", "order", func(s *corruptible) {
		s.pairs(func(a, b *history.Op) bool {
			if !a.Final || !b.Final || b.Answer.Phase != history.Settled || a.Answer.Epoch != b.Answer.Epoch || a.End >= b.Begin {
				return false
			}
			c := s.events[s.find(func(e *history.Event) bool { return e.Invoke != nil && e.Invoke.Op == b.Op })].Invoke
			*c = history.Call{Op: b.Op, Client: b.Client, F: history.Move, Identity: b.Identity, To: "m9"}
			return true
		})
	}},
	{"a lookup returns an epoch without a creator", "order linearizable log", func(s *corruptible) {
		s.pairs(func(a, b *history.Op) bool {
			if !settledLookup(a) || !settledLookup(b) || a.Answer.Epoch != b.Answer.Epoch || a.End >= b.Begin {
				return false
			}
			s.answer(a).OK.Epoch++
			return true
		})
	}},
	{"a lookup returns the wrong member", "fence log", func(s *corruptible) {
		i := s.find(func(e *history.Event) bool { return e.OK != nil && e.OK.Phase == history.Settled && !e.OK.Created })
		s.events[i].OK.Member = "m9"
	}},
	{"a lookup returns the wrong incarnation", "log", func(s *corruptible) {
		i := s.find(func(e *history.Event) bool { return e.OK != nil && e.OK.Phase == history.Settled && !e.OK.Created })
		s.events[i].OK.Incarnation++
	}},
	{"a lookup misses an existing placement", "order linearizable log", func(s *corruptible) {
		s.pairs(func(a, b *history.Op) bool {
			if !settledLookup(a) || !settledLookup(b) || a.Answer.Epoch != b.Answer.Epoch || a.Answer.Read.Index >= b.Answer.Read.Index || a.End >= b.Begin {
				return false
			}
			*s.answer(a).OK = history.Answer{Op: a.Op, Phase: history.Absent, Read: &history.Proof{Server: "s1", Index: a.Answer.Read.Index}}
			return slices.ContainsFunc(s.ops, func(x history.Op) bool {
				return settledLookup(&x) && x.Identity == a.Identity && x.Answer.Epoch == a.Answer.Epoch && x.End < a.Begin
			})
		})
	}},
	{"a removal is acknowledged while the placement is visible", "order linearizable", func(s *corruptible) {
		for i := range s.ops {
			r := &s.ops[i]
			if r.F != history.Remove || r.Outcome != history.OutcomeOK {
				continue
			}
			if slices.ContainsFunc(s.ops, func(x history.Op) bool {
				return settledLookup(&x) && x.Identity == r.Identity && x.Answer.Epoch == r.Answer.Epoch && x.Begin > r.Begin+1
			}) {
				s.answer(r).At = r.Begin + 1
				return
			}
		}
		s.t.Fatal("no lookup began during a removal")
	}},
	{"a result has the wrong log index", "log requests", func(s *corruptible) {
		i := s.find(func(e *history.Event) bool { return e.OK != nil && e.OK.Phase == history.Settled })
		s.events[i].OK.Read.Index = 1
	}},
	{"a release is acknowledged at an index at which the lock is held", "log requests", func(s *corruptible) {
		i := slices.IndexFunc(s.ops, func(op history.Op) bool { return op.F == history.Release && op.Outcome == history.OutcomeOK })
		s.answer(&s.ops[i]).OK.Read.Index = 1
	}},
	{"an acknowledged grant is not in the log", "log", func(s *corruptible) {
		i := slices.IndexFunc(s.ops, func(op history.Op) bool { return op.F == history.Acquire && op.Answer.Held })
		s.answer(&s.ops[i]).OK.Read = nil // the client library reports no index
		s.log.Claims[s.ops[i].Answer.Token].Held = 0
	}},
	{"an acknowledged release is not in the log", "log", func(s *corruptible) {
		i := slices.IndexFunc(s.ops, func(op history.Op) bool { return op.F == history.Release && op.Outcome == history.OutcomeOK })
		s.answer(&s.ops[i]).OK.Read = nil
		s.log.Claims[s.ops[i].Token].Ended = 0
	}},
	{"a grant is not reported to its session", "log", func(s *corruptible) {
		i := slices.IndexFunc(s.ops, func(op history.Op) bool { return op.F == history.Acquire && op.Answer.Held })
		s.log.Claims[1] = &replay.Claim{Lock: s.ops[i].Lock, Token: 1, Session: s.ops[i].Session, Held: 7, Ended: 9}
	}},
	{"a placement is missing from the final reads", "durable", func(s *corruptible) {
		killed := s.events[s.find(func(e *history.Event) bool { return e.Fault != nil })].Fault.Targets[0]
		for i := range s.ops {
			last := &s.ops[i]
			if !last.Final || last.Answer.Phase != history.Settled || last.Answer.Member == killed || slices.ContainsFunc(s.ops, func(x history.Op) bool {
				return x.Identity == last.Identity && x.F == history.Remove
			}) || !slices.ContainsFunc(s.ops, func(x history.Op) bool {
				return x.Identity == last.Identity && !x.Final && x.Answer.Phase == history.Settled
			}) {
				continue
			}
			for j := range s.ops {
				if x := &s.ops[j]; x.Final && x.Identity == last.Identity {
					*s.answer(x).OK = history.Answer{Op: x.Op, Phase: history.Absent}
				}
			}
			return
		}
		s.t.Fatal("every placement was removed")
	}},
	{"a server has no final reads", "durable progress", func(s *corruptible) {
		for i := range s.events {
			if c := s.events[i].Invoke; c != nil && c.Final && c.Server == "s3" {
				c.Server = "s2"
			}
		}
	}},
	{"two activations overlap", "owner", func(s *corruptible) {
		a, b := s.holdPair(false)
		a.Hold.To = b.Hold.From + 1
	}},
	{"one member activates twice under one epoch", "owner", func(s *corruptible) {
		i := s.find(func(e *history.Event) bool {
			return e.Hold != nil && e.Hold.Identity != "" && e.Hold.To > e.Hold.From+2
		})
		again := *s.events[i].Hold
		again.From++
		s.events = slices.Insert(s.events, i, history.Event{At: s.events[i].At, Hold: &again})
	}},
	{"an activation has a smaller epoch than the one before it", "owner", func(s *corruptible) {
		_, b := s.holdPair(false)
		b.Hold.Epoch = 1 // an otherwise unused epoch
	}},
	{"two holders of a lock overlap", "lock", func(s *corruptible) {
		a, b := s.holdPair(true)
		a.Hold.To = b.Hold.From + 1
	}},
	{"a lock is granted before it is released", "lock", func(s *corruptible) {
		for i := range s.ops {
			for j := range s.ops {
				a, b := &s.ops[i], &s.ops[j]
				if a.F == history.Acquire && b.F == history.Acquire && a.Lock == b.Lock && a.Outcome == history.OutcomeOK && b.Outcome == history.OutcomeOK && a.End < b.Begin-2 {
					gives := slices.IndexFunc(s.ops, func(x history.Op) bool {
						return x.F == history.Release && x.Token == a.Answer.Token && x.Begin > b.Begin+2
					})
					if gives >= 0 {
						s.answer(b).At = b.Begin + 1
						return
					}
				}
			}
		}
		s.t.Fatal("no client waited for a lock")
	}},
	{"a write under an older token is accepted", "fence", func(s *corruptible) {
		var before *history.Write
		for i := range s.events {
			switch w := s.events[i].Write; {
			case w == nil:
			case before != nil && w.Resource == before.Resource && w.Token > before.Token:
				again := *before
				s.events = slices.Insert(s.events, i+1, history.Event{At: s.events[i].At, Write: &again})
				return
			case before == nil:
				before = w
			}
		}
		s.t.Fatal("no resource was written to under two tokens")
	}},
	{"no write ever arrives", "fence", func(s *corruptible) {
		s.events = slices.DeleteFunc(s.events, func(e history.Event) bool { return e.Write != nil })
	}},
	{"one token has two holders", "fence", func(s *corruptible) {
		i := s.find(func(e *history.Event) bool { return e.Hold != nil })
		s.events[i].Hold.Member = "m9"
	}},
	{"two exports differ", "export", func(s *corruptible) {
		i := s.find(func(e *history.Event) bool { return e.OK != nil && e.OK.Hash != "" })
		call, answer := *s.events[s.find(func(e *history.Event) bool { return e.Invoke != nil && e.Invoke.Op == s.events[i].OK.Op })].Invoke, *s.events[i].OK
		call.Op, answer.Op, answer.Hash = 1<<40, 1<<40, "00"
		begin := s.events[s.find(func(e *history.Event) bool { return e.Invoke != nil && e.Invoke.Op == s.events[i].OK.Op })].At
		s.events = append(s.events, history.Event{At: begin, Invoke: &call}, history.Event{At: s.events[i].At, OK: &answer})
	}},
	{"an export lacks an acknowledged change", "export", func(s *corruptible) {
		var old *history.Answer
		for i := range s.events {
			a := s.events[i].OK
			if a == nil || a.Hash == "" {
				continue
			}
			if old != nil && a.Read.Index > old.Read.Index+20 {
				number := a.Op
				*a = *old
				a.Op = number
				return
			}
			if old == nil {
				old = a
			}
		}
		s.t.Fatal("there are no two saved states")
	}},
	{"a restored cluster lacks a placement", "restore", func(s *corruptible) { s.restored().Differs = []string{"cart/1 is absent"} }},
	{"a restored cluster keeps the old generation", "restore", func(s *corruptible) { s.restored().To = s.restored().From }},
	{"a restored cluster reuses an epoch", "restore", func(s *corruptible) {
		i := s.find(func(e *history.Event) bool { return e.OK != nil && e.OK.Phase == history.Settled })
		s.restored().Epochs[1] = s.events[i].OK.Epoch
	}},
	{"a restored cluster places nothing", "restore", func(s *corruptible) { s.restored().Epochs = nil }},
	{"nothing was restored", "restore", func(s *corruptible) {
		s.events = slices.DeleteFunc(s.events, func(e history.Event) bool { return e.Restored != nil })
	}},
	{"one server's digest differs", "replicas log", func(s *corruptible) {
		i := s.find(func(e *history.Event) bool { return e.Digest != nil && e.Digest.Final })
		s.events[i].Digest.Digest = "0"
	}},
	{"a server reports no final digest", "replicas", func(s *corruptible) {
		s.events = slices.DeleteFunc(s.events, func(e history.Event) bool { return e.Digest != nil && e.Digest.Final && e.Digest.Server == "s3" })
	}},
	{"a term has two leaders", "terms", func(s *corruptible) {
		i := s.find(func(e *history.Event) bool { return e.Server != nil && e.Server.Name == "s2" })
		s.events[i].Server.Role = "leader"
	}},
	{"no server reports being the leader", "terms", func(s *corruptible) {
		for i := range s.events {
			if x := s.events[i].Server; x != nil {
				x.Role = "follower"
			}
		}
	}},
	{"a log index has two terms", "positions", func(s *corruptible) {
		s.log.Terms = nil
		s.inTerm2(s.newest(0))[0].Term = 1 // the other results at this index keep term 2
	}},
	{"a larger log index has a smaller term", "positions", func(s *corruptible) {
		s.log.Terms = nil
		s.inTerm2(s.newest(s.newest(0)))
	}},
	{"the log and the newest results differ in term", "positions", func(s *corruptible) { s.inTerm2(s.newest(0)) }},
	{"two watch events are swapped", "watch", func(s *corruptible) {
		at := s.streamEvents()
		for n := 1; n < len(at); n++ {
			if a, b := &s.events[at[n-1]], &s.events[at[n]]; a.Watch.Index != b.Watch.Index && a.At == b.At {
				a.Watch, b.Watch = b.Watch, a.Watch
				return
			}
		}
		s.t.Fatal("no two events came together")
	}},
	{"a watch event is lost", "watch", func(s *corruptible) {
		at := s.streamEvents()
		s.events = slices.Delete(s.events, at[len(at)/2], at[len(at)/2]+1)
	}},
	{"a lock_granted event is missing", "watch", func(s *corruptible) {
		i := s.find(func(e *history.Event) bool { return e.Watch != nil && e.Watch.Type == replay.LockGranted })
		s.events = slices.Delete(s.events, i, i+1)
	}},
	{"a session_opened event is missing", "watch", func(s *corruptible) {
		s.events = slices.DeleteFunc(s.events, func(e history.Event) bool { return e.Watch != nil && e.Watch.Type == replay.SessionOpened })
	}},
	{"a member_joined event is missing", "watch", func(s *corruptible) {
		s.events = slices.DeleteFunc(s.events, func(e history.Event) bool { return e.Watch != nil && e.Watch.Type == replay.MemberJoined })
	}},
	{"the last watch event is lost", "watch", func(s *corruptible) {
		at := s.streamEvents()
		s.events = slices.Delete(s.events, at[len(at)-1], at[len(at)-1]+1)
	}},
	{"a watch event is duplicated", "watch", func(s *corruptible) {
		at := s.streamEvents()
		s.events = slices.Insert(s.events, at[3]+1, s.events[at[3]])
	}},
	{"a watch event has the wrong epoch", "watch", func(s *corruptible) {
		s.events[s.streamEvents()[2]].Watch.Epoch++
	}},
	{"a watch event is not in the log", "watch", func(s *corruptible) {
		at := s.streamEvents()[2]
		extra := *s.events[at].Watch
		extra.Identity = "cart/nowhere"
		s.events = slices.Insert(s.events, at+1, history.Event{At: s.events[at].At, Watch: &extra})
	}},
	{"a mark is too high, so that an index is split", "watch", func(s *corruptible) {
		at := s.streamEvents()
		for n := 1; n < len(at); n++ {
			if a, b := s.events[at[n-1]].Watch, s.events[at[n]].Watch; a.Index < b.Index {
				s.events = slices.Insert(s.events, at[n], history.Event{At: s.events[at[n-1]].At, Watch: &history.Watch{Stream: 1, What: history.WatchMark, Index: b.Index}})
				return
			}
		}
	}},
	{"a resumed stream repeats events", "watch", func(s *corruptible) {
		at := s.streamEvents()
		i := at[len(at)/2]
		s.events = slices.Insert(s.events, i, history.Event{At: s.events[i].At, Watch: &history.Watch{Stream: 1, What: history.WatchOpen, Index: s.events[i].Watch.Index}})
	}},
	{"a stream ignores its filter", "watch", func(s *corruptible) {
		i := s.find(func(e *history.Event) bool {
			return e.Watch != nil && e.Watch.Stream == 2 && e.Watch.What == history.WatchEvent
		})
		s.events[i].Watch.Identity = "cart/2"
	}},
	{"a snapshot in a stream lacks a placement", "watch", func(s *corruptible) {
		at := s.streamEvents()
		i := at[len(at)/2]
		index := s.events[i].Watch.Index - 1
		s.events = slices.Insert(s.events, i, history.Event{At: s.events[i].At, Watch: &history.Watch{Stream: 1, What: history.WatchReset, Index: index}})
	}},
	{"all streams are empty", "draining watch", func(s *corruptible) {
		s.events = slices.DeleteFunc(s.events, func(e history.Event) bool { return e.Watch != nil && e.Watch.What != history.WatchOpen })
	}},
	{"a blocked identity is placed", "blocks watch", func(s *corruptible) {
		i := s.find(func(e *history.Event) bool { return e.Watch != nil && e.Watch.Type == replay.BlockRemoved })
		extra := *s.events[i].Watch
		extra.Type, extra.Member, extra.Epoch = replay.Placed, "m1", 1
		extra.Index--
		s.events = slices.Insert(s.events, i, history.Event{At: s.events[i].At, Watch: &extra})
	}},
	{"block events are missing", "blocks watch", func(s *corruptible) {
		s.events = slices.DeleteFunc(s.events, func(e history.Event) bool { return e.Watch != nil && e.Watch.Type == replay.BlockAdded })
	}},
	{"no block is observed", "blocks watch", func(s *corruptible) {
		s.events = slices.DeleteFunc(s.events, func(e history.Event) bool {
			return e.Watch != nil && (e.Watch.Type == replay.BlockAdded || e.Watch.Type == replay.RetryThrottled) || e.OK != nil && s.blocks(e.OK.Op)
		})
	}},
	{"an identity was placed after its block was acknowledged", "blocks", func(s *corruptible) { s.placedWhileBlocked(1) }},
	{"an identity was placed at the last index seen before its unblock", "blocks", func(s *corruptible) {
		s.placedWhileBlocked(s.lookupWhileBlocked() - s.blockedAt())
	}},
	{"an identity that a snapshot shows as blocked is placed", "blocks", func(s *corruptible) {
		i := s.find(func(e *history.Event) bool {
			return e.Watch != nil && e.Watch.Type == replay.Placed && e.Watch.Stream == 1 && e.Watch.Index > 20
		})
		w := s.events[i].Watch
		entry := history.Watch{Stream: 1, What: history.WatchEntry, Type: replay.BlockAdded, Identity: w.Identity, Index: w.Index - 1}
		s.events = slices.Insert(s.events, i, history.Event{At: s.events[i].At, Watch: &entry})
	}},
	{"a draining member gets a placement", "draining watch", func(s *corruptible) {
		i := s.find(func(e *history.Event) bool { return e.Watch != nil && e.Watch.Type == replay.MemberDraining })
		drained := s.events[i].Watch
		w := s.events[s.find(func(e *history.Event) bool {
			return e.Watch != nil && e.Watch.Type == replay.Placed && e.Watch.Identity == "cart/elsewhere"
		})].Watch
		w.Member, w.Incarnation = drained.Member, drained.Incarnation
	}},
	{"a member_draining event is missing", "draining watch", func(s *corruptible) {
		s.events = slices.DeleteFunc(s.events, func(e history.Event) bool { return e.Watch != nil && e.Watch.Type == replay.MemberDraining })
	}},
	{"a retry_throttled event is missing", "watch", func(s *corruptible) {
		i := s.find(func(e *history.Event) bool { return e.Watch != nil && e.Watch.Type == replay.RetryThrottled })
		s.events = slices.Delete(s.events, i, i+1)
	}},
	{"retry_throttled precedes its block", "blocks", func(s *corruptible) {
		i := s.find(func(e *history.Event) bool { return e.Watch != nil && e.Watch.Type == replay.RetryThrottled })
		s.events[i], s.events[i-1] = s.events[i-1], s.events[i]
	}},
	{"retry_throttled follows an operator's block", "watch", func(s *corruptible) {
		i := s.find(func(e *history.Event) bool {
			return e.Watch != nil && e.Watch.Type == replay.BlockAdded && e.Watch.Identity == "cart/blocked"
		})
		extra := *s.events[i].Watch
		extra.Type, extra.Member, extra.Incarnation, extra.Epoch = replay.RetryThrottled, "m1", 1, 1
		s.events = slices.Insert(s.events, i+1, history.Event{At: s.events[i].At, Watch: &extra})
	}},
	{"retry_throttled names the wrong crash", "watch", func(s *corruptible) {
		i := s.find(func(e *history.Event) bool { return e.Watch != nil && e.Watch.Type == replay.RetryThrottled })
		s.events[i].Watch.Epoch--
	}},
	{"a rejected request was applied", "requests", func(s *corruptible) {
		i := slices.IndexFunc(s.ops, func(op history.Op) bool { return op.F == history.Release && op.Outcome == history.OutcomeOK })
		e := s.answer(&s.ops[i])
		*e = history.Event{At: e.At, Fail: &history.Answer{Op: s.ops[i].Op, Reason: "NO_LEADER"}}
	}},
	{"a place that a block rejected led to an owner", "requests", func(s *corruptible) { s.reject(s.placed(), "IDENTITY_BLOCKED") }},
	{"a place that reported no change made a placement", "requests", func(s *corruptible) { s.reject(s.placed(), "MEMBER_UNKNOWN") }},
	{"an acknowledged break is not in the log", "requests", func(s *corruptible) {
		i := slices.IndexFunc(s.ops, func(op history.Op) bool { return op.F == history.Release && op.Outcome == history.OutcomeOK })
		request, op := "01ARZ3NDEKTSV4RRFFQ69G5FAV", uint64(len(s.ops)+1)
		call := history.Call{Op: op, Client: "operator", F: history.Break, Lock: s.ops[i].Lock, Request: request}
		at := s.events[s.find(func(e *history.Event) bool { return e.Phase != nil && e.Phase.Name == history.PhaseHealed })].At
		s.events = append(s.events, history.Event{At: at, Invoke: &call}, history.Event{At: at, OK: &history.Answer{Op: op, Changed: true}})
	}},
	{"one unknown call cannot explain two unreported grants", "log", func(s *corruptible) {
		i := slices.IndexFunc(s.ops, func(op history.Op) bool { return op.F == history.Acquire && op.Answer.Held })
		e := s.answer(&s.ops[i])
		e.OK, e.Unknown = nil, &history.Answer{Op: s.ops[i].Op}
		s.log.Claims[1] = &replay.Claim{Lock: s.ops[i].Lock, Token: 1, Session: s.ops[i].Session, Held: 7, Ended: 9}
	}},
	{"a result reports an internal error", "answers", func(s *corruptible) {
		s.events[s.find(func(e *history.Event) bool { return e.Fail != nil })].Fail.Reason = "INTERNAL"
	}},
	{"a result reports corruption without a disk fault", "answers", func(s *corruptible) {
		s.events[s.find(func(e *history.Event) bool { return e.Fail != nil })].Fail.Reason = "CORRUPT"
	}},
	{"a fault scenario has no faults", "faults", func(s *corruptible) {
		w := checktest.Make(checktest.Config{Seed: 5, Ops: 300})
		timeline, err := replay.Replay(w.Log, nil, uint64(len(w.Log)))
		if err != nil {
			s.t.Fatal(err)
		}
		s.events, *s.log = w.Events, *timeline
		s.events[0].Run.Faults = []string{"transfer"}
	}},
	{"no leadership transfer succeeded", "faults", func(s *corruptible) {
		s.events[0].Run.Faults = []string{"transfer"}
		for n := range uint64(2) {
			s.events = slices.Insert(s.events, 1, history.Event{Fault: &history.Fault{Fault: 90 + n, Kind: "transfer", Ends: true, Undone: true}})
		}
	}},
	{"a request was applied twice", "requests", func(s *corruptible) {
		i := slices.IndexFunc(s.ops, func(op history.Op) bool { return len(s.log.Requests[op.Request]) == 1 })
		s.log.Requests[s.ops[i].Request] = append(s.log.Requests[s.ops[i].Request], replay.Carried{Index: 7})
	}},
	{"a request is applied after its result", "requests", func(s *corruptible) {
		i := slices.IndexFunc(s.ops, func(op history.Op) bool {
			return op.F == history.Place && op.Outcome == history.OutcomeOK && !op.Answer.Created && s.log.Requests[op.Request] == nil
		})
		s.log.Requests[s.ops[i].Request] = []replay.Carried{{Index: s.ops[i].Answer.Read.Index + 1, Placed: s.ops[i].Identity}}
	}},
	{"a removal that found nothing is applied", "requests", func(s *corruptible) {
		i := slices.IndexFunc(s.ops, func(op history.Op) bool {
			return op.F == history.Remove && op.Answer.Reason == "NOT_PLACED"
		})
		s.log.Requests[s.ops[i].Request] = []replay.Carried{{Index: 7}}
	}},
	{"a removal ends another epoch than it names", "requests", func(s *corruptible) {
		i := slices.IndexFunc(s.ops, func(op history.Op) bool { return op.F == history.Remove && len(s.log.Requests[op.Request]) == 1 })
		s.events[s.find(func(e *history.Event) bool { return e.Invoke != nil && e.Invoke.Op == s.ops[i].Op })].Invoke.Epoch = 1
	}},
	{"an identity is placed again without a request", "requests", func(s *corruptible) {
		i := slices.IndexFunc(s.ops, func(op history.Op) bool { return op.F == history.Place })
		s.log.Unasked = []replay.Carried{{Index: 7, Placed: s.ops[i].Identity}}
	}},
	{"an identity is placed by a request that no client sent", "requests", func(s *corruptible) {
		i := slices.IndexFunc(s.ops, func(op history.Op) bool { return op.F == history.Place })
		s.log.Requests["01ARZ3NDEKTSV4RRFFQ69G5FAV"] = []replay.Carried{{Index: 7, Placed: s.ops[i].Identity}}
	}},
	{"an activation settles after its removal", "evictions", func(s *corruptible) {
		i := slices.IndexFunc(s.ops, func(op history.Op) bool { return op.Answer.Phase == history.Settled })
		s.log.Evictions[s.ops[i].Identity] = []replay.Eviction{{Index: 1, Epoch: s.ops[i].Answer.Epoch + 1}}
	}},
	{"nothing is ever removed", "progress", func(s *corruptible) {
		for i := range s.ops {
			if s.ops[i].F == history.Remove && s.ops[i].Outcome == history.OutcomeOK {
				e := s.answer(&s.ops[i])
				e.OK, e.Unknown = nil, &history.Answer{Op: e.OK.Op, Reason: "OUTCOME_UNKNOWN"}
			}
		}
	}},
	{"all removals after healing find nothing", "progress", func(s *corruptible) {
		healed := s.events[s.find(func(e *history.Event) bool { return e.Phase != nil && e.Phase.Name == history.PhaseHealed })].At
		for i := range s.ops {
			if op := &s.ops[i]; op.F == history.Remove && op.Begin >= healed {
				s.answer(op).OK = &history.Answer{Op: op.Op, Phase: history.Absent, Reason: "NOT_PLACED"}
				delete(s.log.Requests, op.Request)
			}
		}
	}},
	{"a final placement has no running owner", "progress", func(s *corruptible) {
		i := s.find(func(e *history.Event) bool { return e.Phase != nil && e.Phase.Name == history.PhaseTeardown })
		s.events = slices.Delete(s.events, i-1, i)
		s.events[0].Run.Tier = 2
	}},
	{"placements resume too late after healing", "progress", func(s *corruptible) {
		last := slices.IndexFunc(s.ops, func(op history.Op) bool { return op.Client == "last" && op.F == history.Place })
		s.answer(&s.ops[last]).At += 11e9
	}},
	{"watchers get no message after healing", "draining progress", func(s *corruptible) {
		healed := s.events[s.find(func(e *history.Event) bool { return e.Phase != nil && e.Phase.Name == history.PhaseHealed })].At
		s.events = slices.DeleteFunc(s.events, func(e history.Event) bool { return e.Watch != nil && e.At >= healed })
		s.events[0].Run.Tier = 2
	}},
	{"a server does not respond after healing", "progress durable", func(s *corruptible) {
		for i := range s.events {
			if c := s.events[i].Invoke; c != nil && c.Final && c.Server == "s3" {
				c.Server = "s2"
			}
		}
		s.events[len(s.events)-1].At += 11e9
	}},
	{"changes stall without a fault", "progress", func(s *corruptible) { s.events[0].Run.Bounds.Gap = 1 }},
	{"changes stall during a graceful restart", "progress", func(s *corruptible) {
		s.events[0].Run.Bounds.Gap = 1
		restart := history.Fault{Fault: 99, Kind: "restart", Targets: []string{"s1"}, Orderly: true}
		s.events = slices.Insert(s.events, 1, history.Event{Fault: &restart})
	}},
	{"a process crashes", "processes", func(s *corruptible) {
		s.events = append(s.events, history.Event{At: 9, Process: &history.Process{Name: "s1", Kind: "server", What: history.ProcessCrash, Status: "panic"}})
	}},
	{"a process leaks", "processes", func(s *corruptible) {
		s.events[s.find(func(e *history.Event) bool { return e.Leaks != nil })].Leaks.Processes = 1
	}},
	{"a mount leaks", "processes", func(s *corruptible) {
		s.events[s.find(func(e *history.Event) bool { return e.Leaks != nil })].Leaks.Mounts = 1
	}},
	{"a follower leaks goroutines", "processes", func(s *corruptible) {
		s.usage("s2", true).Goroutines = 111
	}},
	{"a server leaks file descriptors", "processes", func(s *corruptible) { s.usage("s1", true).Descriptors = 36 }},
	{"a server has no final usage", "processes", func(s *corruptible) { s.usage("s3", true).Server = "s2" }},
	{"no server has an initial usage", "processes", func(s *corruptible) {
		s.events = slices.DeleteFunc(s.events, func(e history.Event) bool { return e.Usage != nil && !e.Usage.Final })
		s.events[0].Run.Bounds.Goroutines, s.events[0].Run.Bounds.Descriptors = 1000, 1000
	}},
	{"the leak check is missing", "processes", func(s *corruptible) {
		s.events = slices.DeleteFunc(s.events, func(e history.Event) bool { return e.Leaks != nil })
	}},
	{"a counter is overwritten", "updates", func(s *corruptible) {
		for _, token := range []uint64{1 << 40, 1<<40 + 1} {
			s.beforeTeardown(history.Event{Write: &history.Write{Resource: "counter/1", Writer: "m1", Token: token, Accepted: true, Value: "1"}})
		}
	}},
	{"an always-on identity is passivated", "passivation", func(s *corruptible) {
		s.beforeTeardown(history.Event{Hold: &history.Hold{Identity: "always-on/1", Member: "m1", Epoch: 1 << 40, From: 1, To: 2, Ended: true, Why: history.Passivated}})
	}},
	{"a deadline is never handled", "alarms", func(s *corruptible) {
		s.beforeTeardown(history.Event{Write: &history.Write{Resource: "timer/1", Writer: "m1", Token: 1 << 40, Accepted: true, Value: "946684800000"}})
		s.beforeTeardown(history.Event{Write: &history.Write{Resource: "timer/1", Writer: "m2", Token: 1<<40 - 1, Value: "1"}})
	}},
	{"a stream outlives its activation", "streams", func(s *corruptible) {
		s.beforeTeardown(history.Event{Hold: &history.Hold{Identity: "chat/1", Member: "m2", Epoch: 1<<40 + 1, From: 1, To: 2}})
		s.beforeTeardown(history.Event{Reply: &history.Reply{Identity: "chat/1", Transport: "grpc", Member: "m1", Epoch: 1 << 40, Sent: 3}})
	}},
	{"an identity is served too late after a repair", "recovery", func(s *corruptible) {
		s.beforeTeardown(history.Event{Recovery: &history.Recovery{After: "the repair", Identities: []string{"job/1"}}})
		s.events[len(s.events)-1].At += int64(history.RecoveryLimit)
	}},
	{"a stall costs a lease and an election", "leases elections", func(s *corruptible) {
		s.events[0].Run.Workload = append(s.events[0].Run.Workload, WorkAvailability)
		s.beforeTeardown(history.Event{Fault: &history.Fault{Fault: 99, Kind: "stall", Elections: new(uint64(0))}})
		s.beforeTeardown(history.Event{Server: &history.Server{Name: "s1", Role: "follower", Term: 99}})
		s.beforeTeardown(history.Event{Hold: &history.Hold{Identity: "cart/lost", Member: "m1", Epoch: 1 << 40, From: 1, To: 2, Ended: true, Why: history.Lost}})
	}},
	{"a caller stays on a failed server", "sessions calls", func(s *corruptible) {
		run := s.events[0].Run
		run.Workload, run.Bounds.Outage = append(run.Workload, WorkAvailability, WorkRoutes), 1
		for _, e := range s.events {
			if e.Invoke != nil && e.Invoke.F == history.Lookup {
				e.Invoke.Client = "via-" + e.Invoke.Client + ".calls"
			}
		}
		s.beforeTeardown(history.Event{Hold: &history.Hold{Lock: "lost", Member: "via-s1.keeps", Epoch: 1 << 40, From: 1, To: 2, Ended: true, Why: history.Lost}})
	}},
	{"the run is interrupted", "run", func(s *corruptible) { s.events = s.events[:len(s.events)-1] }},
	{"the test itself fails", "run", func(s *corruptible) { s.events[len(s.events)-1].End.Error = "no space left" }},
}

// Each corruption of a valid history is rejected by exactly the checkers that it names.
func TestRun_RejectsCorruptHistories(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	seen := map[string]bool{}
	for _, tt := range corruptions {
		t.Run(tt.name, func(t *testing.T) {
			w := checktest.Make(checktest.Config{Seed: 5, Ops: 900, Clients: 6, Identities: 60, Kills: 1})
			h, err := history.FromEvents(w.Events)
			if err != nil {
				t.Fatal(err)
			}
			timeline, err := replay.Replay(w.Log, nil, uint64(len(w.Log)))
			if err != nil {
				t.Fatal(err)
			}
			s := &corruptible{t: t, events: w.Events, log: timeline, ops: h.Ops}
			tt.spoil(s)
			slices.SortStableFunc(s.events, func(a, b history.Event) int { return int(min(1, max(-1, a.At-b.At))) })
			if h, err = history.FromEvents(s.events); err != nil {
				t.Fatal(err)
			}
			r := Run(h, Options{Log: timeline, Search: time.Minute})
			want := strings.Fields(tt.want)
			for _, x := range r.Checkers {
				rejected := x.Valid == False || x.Valid == Unknown
				if rejected != slices.Contains(want, x.Checker) {
					t.Errorf("%s = %s (%s %s %v), want exactly %v to reject", x.Checker, x.Valid, x.Subject, x.Why, x.Ops, want)
				}
				if rejected {
					seen[x.Checker] = true
					t.Logf("%s: %s: %s %v", x.Checker, x.Subject, x.Why, x.Ops)
				}
			}
			if r.Passed || r.Valid == True {
				t.Errorf("Valid = %s, want a violation", r.Valid)
			}
		})
	}
	for _, name := range Names() {
		if !seen[name] {
			t.Errorf("%s rejected no corrupt history, want at least one", name)
		}
	}
}
