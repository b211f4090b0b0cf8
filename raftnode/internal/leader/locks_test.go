package leader

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
)

func (s *state) open(ttl time.Duration) placement.SessionID {
	s.t.Helper()
	return s.do(&fsm.OpenSession{Session: placement.Session{TTL: ttl, Holder: "h"}}).Session
}

func TestKeepSession_OtherTenure(t *testing.T) {
	s, d := begun(t, nil)
	id := s.open(ttl)
	s.tenure = &raftgroup.Tenure{Term: 2}
	if _, _, err := d.Locks.KeepSession(t.Context(), id); !errors.Is(err, raftgroup.ErrNotLeader) {
		t.Errorf("got %v, want ErrNotLeader", err)
	}
}

func TestSessionExpiry_Retried(t *testing.T) {
	s, d := begun(t, nil)
	s.open(ttl)
	s.feed(d)
	s.now = s.now.Add(full)
	for _, fault := range [][2]error{{raftgroup.ErrQueueFull, nil}, {nil, &raftgroup.UnknownError{Term: 1, Err: context.DeadlineExceeded}}, {}} {
		s.refuse, s.lose = fault[0], fault[1]
		d.Locks.Propose(t.Context(), d.Locks.TakeDue(s.now))
	}
	if n := s.view.SessionCount(); n != 0 || s.asked != 3 {
		t.Errorf("got %d sessions after %d proposals, want 0 after 3", n, s.asked)
	}
}
