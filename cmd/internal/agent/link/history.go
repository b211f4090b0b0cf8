package link

import (
	"context"
	"slices"
)

// This file asks the States whether their database has lost commits. docs/internals/failover.md has the design.

// CheckHistory makes each serving State of a kind look for its recent commits. A State releases the keys that are ahead of
// their rows before it replies. lost has the keys whose confirmed writes are gone.
//
// A State that cannot read its table counts as intact. The next check repeats its work, and its calls report the outage.
func (s *Server) CheckHistory(ctx context.Context, kind string) (hasGoneBack bool, lost []string) {
	for _, l := range s.watchingLinks(kind) {
		if reply, err := l.Call(ctx, Frame{Op: opHistory}); err == nil {
			hasGoneBack, lost = hasGoneBack || reply.HasGoneBack, append(lost, reply.Keys...)
		}
	}
	return hasGoneBack, lost
}

// watchingLinks returns the links of a kind that hold the right to serve, and so may have copies.
func (s *Server) watchingLinks(kind string) []*Link {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.kind(kind).links), func(l *Link) bool { return l.right == rightNone || !l.WatchesDatabase })
}
