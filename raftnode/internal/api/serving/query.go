package serving

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/snapshot"
)

// A Query is a request that reads the state at a consistency level.
type Query interface {
	GetLevel() apiv1.Level_Name
}

// IsStale reports whether req is a query that any server may serve from its own state.
func IsStale(req any) bool {
	q, ok := req.(Query)
	return ok && q.GetLevel() == apiv1.Level_STALE
}

// QueryView returns the view that serves q. Its errors are API errors.
func (s *Base) QueryView(ctx context.Context, q Query) (*snapshot.View, error) {
	switch q.GetLevel() {
	case apiv1.Level_STALE:
		return s.StaleView()
	case apiv1.Level_UNSPECIFIED, apiv1.Level_LEASED, apiv1.Level_LEADER:
		v, err := s.ReadView(ctx)
		if err != nil {
			return nil, s.ReadError(ctx, err)
		}
		return v, nil
	}
	return nil, apimsg.Invalid("invalid level %d: must be LEASED, LEADER or STALE", q.GetLevel())
}

// StaleView returns the server's own state. It fails if the server has applied none, or is replaying
// its log, because identities would seem not to be placed. Its errors are API errors.
func (s *Base) StaleView() (*snapshot.View, error) {
	if s.Saved != nil {
		return s.Saved, nil
	}
	g, err := s.RequireGroup()
	if err != nil {
		return nil, err
	}
	if g.IsReplaying() {
		return nil, apimsg.Errorf(apiv1.ReasonTooStale, nil,
			"%s has just started, and has yet to apply its log; try again, or use another server", s.Backend.Self().Name)
	}
	if v := g.View(); v.Cluster.ID != "" {
		return v, nil
	}
	return nil, apimsg.Errorf(apiv1.ReasonNoLeader, nil, "%s has had no leader since it started, so it has not applied its log; "+
		"to read its state, stop it and run berth snapshot save --data-dir", s.Backend.Self().Name)
}

// LeaderQueryView is like [Base.LeaderView]. If q is stale, it needs no leader, and returns a zero Leader.
func (s *Base) LeaderQueryView(ctx context.Context, q Query) (t Leader, v *snapshot.View, err error) {
	if !IsStale(q) {
		if t, err = s.RequireLeader(); err != nil {
			return t, nil, err
		}
	}
	v, err = s.QueryView(ctx, q)
	return t, v, err
}

// QueryInfo returns the Read field of the response to q, which was served from v.
func (s *Base) QueryInfo(ctx context.Context, q Query, v *snapshot.View) *apiv1.Read {
	r := s.ReadInfo(ctx, v)
	if IsStale(q) {
		r.Level = apiv1.Level_STALE
		if age, ok := s.Age(v); ok {
			r.Age = durationpb.New(age)
		}
	}
	return r
}

// Age returns an upper bound on the age of v, if there is one. For a file, it relies on wall clocks.
func (s *Base) Age(v *snapshot.View) (time.Duration, bool) {
	if s.Saved != nil {
		return max(0, time.Since(s.Now())), v.Time != 0
	}
	return s.Backend.Group().Age(v)
}

// Now returns the current time or, for a file, the time of its state.
func (s *Base) Now() time.Time {
	if s.Saved != nil {
		return apimsg.Time(s.Saved.Time)
	}
	return time.Now()
}
