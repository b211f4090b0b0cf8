package link

import (
	"context"
	"slices"
)

// AskForTable returns the ID of a kind's table. It is empty if the kind has no State, a table without
// an ID, or several tables.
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

// TableOf returns the ID of a link's table. A State that has not connected yet must do so.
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

// hasOtherTable reports whether another State of a link's kind is known to have another table.
func (s *Server) hasOtherTable(l *Link) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.kind(l.Kind).links, func(other *Link) bool {
		return other.Table != l.Table || (other.tableID != "" && other.tableID != l.tableID)
	})
}
