package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// This file decides which State may serve a kind. A State that serves keeps copies of the kind's rows in
// memory, so two of them would miss each other's writes.
//
// Many processes can open a State without serving: gunicorn's master, the parent of a reloading server, or a
// script that imports the module. So opening a link gives no right. A State asks for the right at its first
// call, and keeps it until its link closes.
//
// A deadline or a message can arrive before any request, so the agent must guess which State will serve. It
// calls the State of the process that accepts the service's connections, because a parent or a forked helper
// lacks the worker's threads. If it cannot find that process, it calls the newest State. The right that a
// State gets in this way is only lent. If the guess was wrong, the first request takes the right away.

// handOverTime is how long a State that asks for the right waits for the previous holder's link to close. In
// a reload, the next process can start just before the last one has exited.
const handOverTime = 3 * time.Second

// right is the state of a link's right to serve. [Server.tryGrant] makes all transitions:
//
//	From                  Event                                            To
//	none                  the State asks because of a call of the agent    lent
//	none, lent, recalled  the State asks because of a request              own
//	lent                  a rival State asks because of a request          recalled
//
// A State gets the right only if no rival holds it. A recalled link gets no new work, and is closed as soon as
// it has none. Until then it still holds the right, because the next State would miss the writes of that work.
type right int

const (
	rightNone right = iota
	rightLent
	rightRecalled
	rightOwn
)

// grant handles OpServe: it gives a link the right, or fails if a rival still holds the right after
// handOverTime. The reply contains the kind's highest ended epoch, because the State has not been told of the
// epochs that ended before it served.
func (s *Server) grant(ctx context.Context, l *Link, call Frame) (Frame, error) {
	s.setTable(l, call.TableID)
	if call.TableID != "" && !s.hasOtherTable(l) {
		if err := s.config.CheckTable(ctx, l.Kind, call.TableID); err != nil {
			return Frame{}, err
		}
	}
	if err := s.checkSteps(ctx, l); err != nil {
		return Frame{}, err
	}
	timeout := time.After(handOverTime)
	for {
		reply, rival := s.tryGrant(l, call)
		if rival == nil {
			return reply, nil
		}
		select {
		case <-rival.ctx.Done():
		case <-ctx.Done():
			return Frame{}, ErrClosed
		case <-timeout:
			s.config.Warn("refusing a second process or State; run one worker process for each agent", "kind", l.Kind)
			return Frame{}, fmt.Errorf("another process or State already serves the kind %s: "+
				"run one worker process for each agent, and use threads or more agents", l.Kind)
		}
	}
}

// tryGrant gives a link the right, unless a rival holds it. In that case it returns the rival, whose link
// must close before the caller tries again.
func (s *Server) tryGrant(l *Link, call Frame) (reply Frame, rival *Link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.kind(l.Kind)
	if i := slices.IndexFunc(k.links, l.isBlockedBy); i >= 0 {
		rival = k.links[i]
	}
	switch {
	case rival == nil && call.ForRequest:
		l.right = rightOwn
	case rival == nil && l.right == rightNone:
		l.right = rightLent
	case rival != nil && call.ForRequest && rival.right != rightOwn:
		rival.right = rightRecalled
		rival.stopJobs()
		// A request of its own can still end the rival's recall, and it must then be able to run jobs again.
		rival.untilRecall, rival.stopJobs = context.WithCancel(context.Background())
		rival.closeIfRecalled()
	}
	return Frame{Epoch: k.endedMax}, rival
}

// isBlockedBy reports whether other is a rival of l that holds the right. Two States of a kind are rivals if
// they use the same table, or if both set alarms, because a key has only one alarm. The caller holds the
// server's mutex.
func (l *Link) isBlockedBy(other *Link) bool {
	sharesTable := other.Table == l.Table && other.tableID == l.tableID
	sharesAlarms := other.takesAlarms() && l.takesAlarms()
	isRival := other != l && (sharesTable || sharesAlarms)
	holdsRight := other.right != rightNone && other.ctx.Err() == nil
	return isRival && holdsRight
}

// closeIfRecalled completes a recall, unless the link still has work. The caller holds the server's mutex.
func (l *Link) closeIfRecalled() {
	if l.right == rightRecalled && l.work == 0 {
		l.close()
	}
}

// Wanted describes the State that a call of the agent needs.
type Wanted struct {
	Kind           string
	HasDeadline    bool   // if true, the State must have a deadline
	HasJobs        bool   // if true, the State must have jobs or messages
	TakesAlarms    bool   // if true, the State must have at least one of those
	Table, TableID string // if Table is not empty, the State must use that table

	worker int // if not zero, the State of the process with this pid is preferred to newer ones
}

func (w Wanted) matches(l *Link) bool {
	switch {
	case l.right == rightRecalled, l.ctx.Err() != nil:
		return false
	case w.HasDeadline && !l.HasDeadline,
		w.HasJobs && !l.HasJobs,
		w.TakesAlarms && !l.takesAlarms():
		return false
	case w.Table == "":
		return true
	}
	mayHaveID := l.tableID == "" || l.tableID == w.TableID
	return l.Table == w.Table && mayHaveID
}

// ErrNoState indicates that the service has no State that matches a [Wanted].
var ErrNoState = errors.New("the service has no such State")

// Use returns the link for a call that runs the user's code, and waits until its State has a thread free
// for that call. It prefers the link that holds the right. The caller must call finish after the call:
// until then, the link has work, and a recall does not close it.
func (s *Server) Use(ctx context.Context, w Wanted, op string) (_ *Link, finish func(), err error) {
	l := s.take(w, false)
	if l == nil {
		// No State serves yet, so the agent must choose one. During a reload, the newest State can be that
		// of the parent process. The service responds only once its new worker has started, so wait for
		// that first.
		if err := s.config.Probe(ctx); err != nil {
			return nil, nil, fmt.Errorf("the service does not respond: %w", err)
		}
		if s.count(w) > 1 {
			w.worker = s.config.FindWorker()
		}
		l = s.take(w, true)
	}
	if l == nil {
		return nil, nil, ErrNoState
	}
	freeThread, err := l.awaitThread(ctx, op)
	if err != nil {
		s.putBack(l)
		return nil, nil, err
	}
	return l, func() {
		freeThread()
		s.putBack(l)
	}, nil
}

// take returns the result of choose, and counts one more piece of work on that link. Unless the result is
// nil, the caller must pass it to putBack.
func (s *Server) take(w Wanted, mayLend bool) *Link {
	s.mu.Lock()
	defer s.mu.Unlock()
	chosen := s.choose(w, mayLend)
	if chosen != nil {
		chosen.work++
	}
	return chosen
}

// count returns the number of links that match w.
func (s *Server) count(w Wanted) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.kind(w.Kind).links {
		if w.matches(l) {
			n++
		}
	}
	return n
}

// choose returns the link that matches w and holds the right. If there is no such link and mayLend is true,
// it returns the matching link of the worker process, or else the newest matching link. Otherwise it
// returns nil. The caller holds mu.
func (s *Server) choose(w Wanted, mayLend bool) *Link {
	var ofWorker, newest *Link
	for _, l := range s.kind(w.Kind).links {
		switch {
		case !w.matches(l):
		case l.right != rightNone:
			return l
		case mayLend && w.worker != 0 && l.PID == w.worker:
			ofWorker = l
		case mayLend:
			newest = l
		}
	}
	return cmp.Or(ofWorker, newest)
}

// putBack ends a piece of work that take has counted.
func (s *Server) putBack(l *Link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l.work--
	l.closeIfRecalled()
}
