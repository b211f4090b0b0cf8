package serving

import (
	"context"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/leader"
	"github.com/berth/berth/raftnode/internal/leader/offer"
	"github.com/berth/berth/snapshot"
)

// Leader gives a handler access to the leader's side of the group.
type Leader struct {
	Group   *raftgroup.Group
	Driver  *leader.Driver // of the current tenure
	Backend Backend
}

// RequireLeader returns NO_LEADER if this server is not the leader.
func (s *Base) RequireLeader() (Leader, error) {
	g, err := s.RequireGroup()
	if err != nil {
		return Leader{}, err
	}
	d := s.Backend.Driver()
	if d == nil {
		return Leader{}, apimsg.OutcomeError(raftgroup.ErrNotLeader)
	}
	return Leader{g, d, s.Backend}, nil
}

// LeaderView returns the leader's handle and a view that includes every write acknowledged before
// the call. It is for reads that need lease times, which only the leader knows.
func (s *Base) LeaderView(ctx context.Context) (Leader, *snapshot.View, error) {
	t, err := s.RequireLeader()
	if err != nil {
		return t, nil, err
	}
	v, err := s.ReadView(ctx)
	if err != nil {
		return t, nil, s.ReadError(ctx, err)
	}
	return t, v, nil
}

// Propose encodes and proposes one command on behalf of the caller in ctx, if there is one.
func (t Leader) Propose(ctx context.Context, c fsm.Command) (_ fsm.Result, err error) {
	if c.Caller, err = t.CommandCaller(ctx); err != nil {
		return fsm.Result{}, apimsg.OutcomeError(err)
	}
	encoded, err := fsm.Encode(c)
	if err != nil {
		return fsm.Result{}, apimsg.Invalid("%v", err)
	}
	var o raftgroup.Outcome
	if _, ok := offer.Subject(c.Body); ok { // O4
		o = t.Driver.Offers.Propose(ctx, c)[0]
	} else {
		o.Result, o.Err = t.Group.Propose(ctx, encoded)
	}
	if o.Err != nil {
		return o.Result, apimsg.OutcomeError(o.Err)
	}
	return o.Result, nil
}
