package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// This file decides which State may serve a kind, and so keep copies of its rows.
//
// Many processes can open a State without serving: gunicorn's master, the parent of a reloading
// server, a script that imports the module. So opening gives no right. A State asks for one at its
// first call, and keeps it until its link closes.
//
// A deadline or a message can arrive before any request. The agent then lends the right to the process
// that accepts the service's connections: a parent or a forked helper lacks the worker's threads. If it
// cannot find that process, it takes the newest State. If that was wrong, the first request takes the
// right away.

// handOverTime is how long a State waits for its predecessor to exit, as in a reload.
const handOverTime = 3 * time.Second

// right is what a link may do.
type right struct {
	tableID    string // the latest that the State has reported
	isServing  bool
	isLent     bool // it has served only the agent's calls
	isRecalled bool // it is closed once it has no work
	work       int  // the callers of Server.Use

	untilRecall context.Context // of the running jobs
	stopJobs    context.CancelFunc
}

// grant handles OpServe. The reply has the highest epoch that has ended.
func (s *Server) grant(ctx context.Context, l *Link, call Frame) (Frame, error) {
	s.setTable(l, call.TableID)
	if call.TableID != "" && !s.hasOtherTable(l) {
		if err := s.config.CheckTable(ctx, l.Kind, call.TableID); err != nil {
			return Frame{}, err
		}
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

// tryGrant gives a link the right, or returns the link that must close first.
func (s *Server) tryGrant(l *Link, call Frame) (reply Frame, rival *Link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.kind(l.Kind)
	for _, other := range k.links {
		// Two States on one table would miss each other's writes, and a key has only one alarm.
		sharesTable := other.Table == l.Table && other.tableID == l.tableID
		conflicts := sharesTable || (other.takesAlarms() && l.takesAlarms())
		if other == l || !other.isServing || other.ctx.Err() != nil || !conflicts {
			continue
		}
		if other.isLent && call.ForRequest {
			other.recall()
		}
		return Frame{}, other
	}
	if call.ForRequest || !l.isServing {
		l.isLent, l.isRecalled = !call.ForRequest, false
	}
	l.isServing = true
	return Frame{Epoch: k.endedMax}, nil
}

// recall takes a lent right away. The caller holds the server's mutex.
func (l *Link) recall() {
	l.isRecalled = true
	l.stopJobs()
	l.untilRecall, l.stopJobs = context.WithCancel(context.Background()) // its own request can still end the recall
	l.closeIfRecalled()
}

// closeIfRecalled waits for the link's work, whose writes the next State would otherwise miss. The
// caller holds the server's mutex.
func (l *Link) closeIfRecalled() {
	if l.isRecalled && l.work == 0 {
		l.close()
	}
}

// Wanted selects a State of a kind.
type Wanted struct {
	Kind           string
	HasDeadline    bool   // if true, it must have one
	HasJobs        bool   // likewise
	TakesAlarms    bool   // if true, it must have either
	Table, TableID string // if not empty, it must have that table

	worker int // if not zero, a State of this process comes before newer ones
}

func (w Wanted) matches(l *Link) bool {
	hasTable := w.Table == "" || (l.Table == w.Table && (l.tableID == "" || l.tableID == w.TableID))
	lacksDeadline := w.HasDeadline && !l.HasDeadline
	lacksJobs := w.HasJobs && !l.HasJobs
	lacksAlarms := w.TakesAlarms && !l.takesAlarms()
	isOpen := !l.isRecalled && l.ctx.Err() == nil
	return isOpen && hasTable && !lacksDeadline && !lacksJobs && !lacksAlarms
}

// ErrNoState indicates that the service has no State that matches a [Wanted].
var ErrNoState = errors.New("the service has no such State")

// Use returns the link for a call that runs the user's code, once the State has room for that call.
// The caller must then call finish.
func (s *Server) Use(ctx context.Context, w Wanted, op string) (_ *Link, finish func(), err error) {
	l := s.take(w, false)
	if l == nil {
		// During a reload, the newest State is the parent's. The service responds only once it has a worker.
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

// take adds work to the link that choose returns.
func (s *Server) take(w Wanted, mayLend bool) *Link {
	s.mu.Lock()
	defer s.mu.Unlock()
	chosen := s.choose(w, mayLend)
	if chosen != nil {
		chosen.work++
	}
	return chosen
}

// count returns the number of matching links.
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

// choose returns the matching link that serves, or if mayLend the worker's or the newest. It returns
// nil if there is none. The caller holds mu.
func (s *Server) choose(w Wanted, mayLend bool) *Link {
	var ofWorker, newest *Link
	for _, l := range s.kind(w.Kind).links {
		switch {
		case !w.matches(l):
		case l.isServing:
			return l
		case mayLend && w.worker != 0 && l.PID == w.worker:
			ofWorker = l
		case mayLend:
			newest = l
		}
	}
	return cmp.Or(ofWorker, newest)
}

func (s *Server) putBack(l *Link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l.work--
	l.closeIfRecalled()
}
