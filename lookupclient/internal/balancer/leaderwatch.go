package balancer

import (
	"context"
	"sync"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
)

// awaitSuccessor waits until a server reports a leader whose term is later than term. It returns nil
// if the stream fails, or if that server is the named leader, which cannot report its own failure.
func (c *Cluster) awaitSuccessor(ctx context.Context, leader string, term uint64) *apiv1.WatchLeaderResponse {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := apiv1.NewClusterClient(c.Conn).WatchLeader(c.ID.Attach(ctx), &apiv1.WatchLeaderRequest{})
	if err != nil {
		return nil
	}
	for {
		resp, err := stream.Recv()
		if err != nil {
			return nil
		}
		if own, _ := c.ID.CheckStream(stream); !own {
			return nil
		}
		if resp.Term > term {
			return resp
		}
		if resp.Server == leader {
			return nil
		}
	}
}

const (
	// watchLeaderAfter is how long a call may wait for the leader before a follower is watched.
	watchLeaderAfter = 100 * time.Millisecond
	// watchLeaderFor limits one stream. Another is opened only if calls are still waiting.
	watchLeaderFor = 10 * time.Second
	// watchLeaderEvery is the minimum time between two streams.
	watchLeaderEvery = time.Second
	// deposedFor is how long slow calls leave a server after it is known to have a successor. It covers
	// the calls that were sent just before. Later ones go there only if the server is healthy again.
	deposedFor = time.Second
)

// LeaderWatcher makes calls leave a leader as soon as a follower reports its successor. The health
// probes would take two seconds for an unresponsive leader, and do not detect one with a slow disk.
// It sends nothing while calls are quick.
type LeaderWatcher struct {
	cluster *Cluster
	servers *Registry // its mutex guards closed, and all tenures
	tasks   sync.WaitGroup
	closed  bool
	// doomed are the calls that fail over as soon as the mutex is released.
	doomed []*WatchedCall
}

// unlock releases the registry's mutex, and then cancels the doomed calls. Canceling runs methods of
// the callers' contexts, which must not hold up every pick.
func (w *LeaderWatcher) unlock() {
	doomed := w.doomed
	w.doomed = nil
	w.servers.mu.Unlock()
	for _, call := range doomed {
		call.FailOver()
	}
}

// Observe records that the server at address has served a call as the leader.
func (w *LeaderWatcher) Observe(address string, read *apiv1.Read) {
	w.servers.mu.Lock()
	defer w.unlock()
	s := w.servers.record(address)
	if isNew := s.onServedAsLeader(read.GetServedBy(), read.GetTerm()); !isNew {
		return
	}
	for _, other := range w.servers.servers {
		t := other.tenure
		switch {
		case t == nil || other == s:
		case other.role() == roleLeader && t.term < read.GetTerm():
			w.deposeLocked(t)
		case other.role() == roleLeader: // perhaps the same leader, under another address
			other.onTenureOutdated()
		case time.Since(t.deposedAt) > deposedFor:
			other.onTenureOutdated()
		}
	}
}

// Guard makes a call on route r fail over if it is slow and its server has lost leadership. The call
// has been in flight for elapsed. Call finish when it returns.
func (w *LeaderWatcher) Guard(r *Route, call *WatchedCall, elapsed time.Duration) (finish func()) {
	var leader *tenure // guarded by the registry's mu, like finished
	finished := false
	timer := time.AfterFunc(watchLeaderAfter-elapsed, func() {
		w.servers.mu.Lock()
		defer w.unlock()
		leader = w.servers.record(r.Server()).tenure
		if leader != nil && !finished {
			w.addLocked(leader, call)
		}
	})
	return func() {
		if timer.Stop() {
			return
		}
		w.servers.mu.Lock()
		defer w.unlock()
		finished = true
		if leader != nil {
			delete(leader.waiting, call)
		}
	}
}

// addLocked handles a slow call to l.
func (w *LeaderWatcher) addLocked(l *tenure, call *WatchedCall) {
	if l.isDeposed() {
		if time.Since(l.deposedAt) <= deposedFor {
			w.doomed = append(w.doomed, call)
		}
		return
	}
	l.waiting[call] = true
	if !l.watching && !w.closed {
		l.watching = true
		w.tasks.Go(func() { w.watch(l) })
	}
}

// deposeLocked makes the slow calls to l fail over.
func (w *LeaderWatcher) deposeLocked(l *tenure) {
	l.onDeposed(time.Now())
	if w.servers.leader == l.address {
		w.servers.leader = ""
	}
	if len(l.waiting) > 0 {
		w.servers.markUnhealthyLocked(l.address)
	}
	for call := range l.waiting {
		w.doomed = append(w.doomed, call)
	}
	clear(l.waiting)
}

// watch waits at other servers for the successor of l, for as long as calls are waiting for l.
func (w *LeaderWatcher) watch(l *tenure) {
	c := w.cluster
	for {
		name, term, ok := w.continueWatch(l)
		if !ok {
			return
		}
		pause := time.After(watchLeaderEvery)
		ctx, cancel := context.WithTimeout((&Route{Servers: c.Servers, Avoid: l.address}).Context(c.ctx), watchLeaderFor)
		next := c.awaitSuccessor(ctx, name, term)
		cancel()
		if next != nil {
			w.handleSuccessor(l, next)
			continue
		}
		select {
		case <-pause:
		case <-c.ctx.Done():
		}
	}
}

// continueWatch returns the name and term of l if it must be watched, and otherwise ends the watch.
func (w *LeaderWatcher) continueWatch(l *tenure) (name string, term uint64, ok bool) {
	w.servers.mu.Lock()
	defer w.unlock()
	l.watching = len(l.waiting) > 0 && w.cluster.ctx.Err() == nil
	return l.name, l.term, l.watching
}

// handleSuccessor deposes l, unless it has been elected again.
func (w *LeaderWatcher) handleSuccessor(l *tenure, next *apiv1.WatchLeaderResponse) {
	w.servers.mu.Lock()
	defer w.unlock()
	switch {
	case next.Leader == l.name:
		l.term = max(l.term, next.Term)
	case next.Term > l.term && !l.isDeposed():
		w.deposeLocked(l)
	}
}

// close waits for the watches. The connection's context must have been canceled.
func (w *LeaderWatcher) close() {
	w.servers.mu.Lock()
	w.closed = true
	w.servers.mu.Unlock()
	w.tasks.Wait()
}
