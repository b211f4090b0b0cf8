package link

import (
	"context"
	"fmt"
	"time"
)

// This file asks the States whether they reach their database, and whether it has lost commits.
// docs/internals/failover.md has the design of the latter.

// healthTimeout limits the wait for a reply that needs no statement.
const healthTimeout = 250 * time.Millisecond

// CheckHistory makes each serving State of a kind look for its recent commits. A State releases the keys that are ahead of
// their rows before it replies. lost has the keys whose confirmed writes are gone.
//
// A State that cannot read its table counts as intact. The next check repeats its work, and its calls report the outage.
func (s *Server) CheckHistory(ctx context.Context, kind string) (hasGoneBack bool, lost []string) {
	for _, l := range s.watchingLinks(func(l *Link) bool { return l.Kind == kind && l.right != rightNone }) {
		if reply, err := l.Call(ctx, Frame{Op: opHistory}); err == nil {
			hasGoneBack, lost = hasGoneBack || reply.HasGoneBack, append(lost, reply.Keys...)
		}
	}
	return hasGoneBack, lost
}

// CheckDatabases returns an error if a State's latest statement has failed, and a probe fails too. A State that is slow to
// reply to the first question may only be busy, so its previous reply counts.
func (s *Server) CheckDatabases(ctx context.Context) error {
	for _, l := range s.watchingLinks(func(l *Link) bool { return l.right != rightNone }) {
		asking, cancel := context.WithTimeout(ctx, healthTimeout)
		reply, err := l.Call(asking, Frame{Op: opHealth})
		cancel()
		if err == nil {
			l.isFailing.Store(reply.IsFailing)
		}
		if !l.isFailing.Load() {
			continue
		}
		if _, err := l.Call(ctx, Frame{Op: opProbe}); err != nil {
			return fmt.Errorf("the State of the kind %s cannot write to its database: %w", l.Kind, err)
		}
	}
	return nil
}

// ProbeDatabases returns an error unless the State of each kind can write to its database.
func (s *Server) ProbeDatabases(ctx context.Context) error {
	isChosen := func(l *Link) bool { return l == s.choose(Wanted{Kind: l.Kind}, true) }
	for _, l := range s.watchingLinks(isChosen) {
		if _, err := l.Call(ctx, Frame{Op: opProbe}); err != nil {
			return err
		}
	}
	return nil
}

// watchingLinks returns some of the links that have the calls of this file. isWanted runs under mu.
func (s *Server) watchingLinks(isWanted func(*Link) bool) (links []*Link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, k := range s.kinds {
		for _, l := range k.links {
			if l.WatchesDatabase && isWanted(l) {
				links = append(links, l)
			}
		}
	}
	return links
}
