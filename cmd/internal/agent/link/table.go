package link

import (
	"context"
	"slices"
)

// AskForTable returns the ID of the table in which the service stores a kind. The ID is empty if the
// service has no State for the kind, if the table has no ID, or if the kind's States use several tables.
func (s *Server) AskForTable(ctx context.Context, kind string) (string, error) {
	newest := s.take(Wanted{Kind: kind}, true)
	if newest == nil {
		return "", nil
	}
	defer s.putBack(newest)
	id, err := s.TableOf(ctx, newest)
	if err != nil || s.hasOtherTable(newest) {
		return "", err
	}
	return id, nil
}

// TableOf returns the ID of a link's table. If the State has not reported the ID yet, TableOf asks for it,
// which makes the State connect to its database. A State reports the ID when it asks for the right, so if a
// link that holds the right has no ID, its table has none.
func (s *Server) TableOf(ctx context.Context, l *Link) (string, error) {
	s.mu.Lock()
	id, isServing := l.tableID, l.right != rightNone
	s.mu.Unlock()
	if id != "" || isServing {
		return id, nil
	}
	reply, err := l.Call(ctx, Frame{Op: opTable})
	if err != nil {
		return "", err
	}
	s.setTable(l, reply.TableID)
	return reply.TableID, nil
}

func (s *Server) setTable(l *Link, id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l.tableID = id
}

// hasOtherTable reports whether another State of the same kind is known to use a different table than l.
func (s *Server) hasOtherTable(l *Link) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.kind(l.Kind).links, func(other *Link) bool {
		return other.Table != l.Table || (other.tableID != "" && other.tableID != l.tableID)
	})
}
