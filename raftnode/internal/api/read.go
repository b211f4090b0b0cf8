package api

import (
	"context"
	"errors"
	"maps"
	"strconv"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/internal/rpcinfo"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// readOptions are the consistency requirements of a lookup.
type readOptions struct {
	level        apiv1.Level_Name
	maxStaleness time.Duration
	minIndex     uint64
	explain      bool // the response also shows the replicated clock and blocks
}

// readRequest is a request that has read options.
type readRequest interface {
	GetLevel() apiv1.Level_Name
	GetMaxStaleness() *durationpb.Duration
	GetMinIndex() uint64
}

func readOptionsOf(req readRequest) (readOptions, error) {
	q := readOptions{level: req.GetLevel(), minIndex: req.GetMinIndex()}
	switch q.level {
	case apiv1.Level_UNSPECIFIED:
		q.level = apiv1.Level_LEASED
	case apiv1.Level_LEASED, apiv1.Level_LEADER, apiv1.Level_STALE:
	default:
		return q, apimsg.Invalid("invalid level %d: must be LEASED, LEADER or STALE", q.level)
	}
	if d := req.GetMaxStaleness(); d != nil {
		if q.level != apiv1.Level_STALE {
			return q, apimsg.Invalid("invalid max staleness: it requires level STALE, because the other levels are never stale")
		}
		if !d.IsValid() || d.AsDuration() < 0 {
			return q, apimsg.Invalid("invalid max staleness %v: must be a non-negative duration", d)
		}
		q.maxStaleness = d.AsDuration()
	}
	return q, nil
}

// readResult is a view that may serve a lookup, with the evidence for its consistency level.
type readResult struct {
	view     *snapshot.View
	level    apiv1.Level_Name
	lease    *raftgroup.ReadLease // for LEASED
	now      lease.Instant        // when the lease was checked
	age      time.Duration        // for STALE, if ageKnown
	ageKnown bool
}

// read finds a view that satisfies q and calls f with it. f reports whether all requested
// placements are settled in that view. A read lease covers only settled placements (H3), so if f
// returns false under a lease, read calls it again with a view that the leader has confirmed.
func (s *Server) read(ctx context.Context, q readOptions, f func(v *snapshot.View) (settled bool)) (readResult, error) {
	switch q.level {
	case apiv1.Level_STALE:
		a, err := s.readStale(ctx, q)
		if err == nil {
			s.Backend.CountLookup(serving.ByStale)
			f(a.view)
		}
		return a, err
	case apiv1.Level_LEASED:
		// Leased loads the view first, then the lease, then the clock.
		v, l, now := s.Backend.Leased()
		switch {
		case l == nil:
			s.recordLeaseMiss(ctx, serving.NoLease, "no_lease")
		case v.Index < q.minIndex: // wait for the index below
		case !f(v):
			s.recordLeaseMiss(ctx, serving.NotSettled, "not_settled")
		default:
			s.Backend.CountLookup(serving.ByLease)
			return readResult{view: v, level: apiv1.Level_LEASED, lease: l, now: now}, nil
		}
	}
	v, err := s.confirmedView(ctx, q)
	if err != nil {
		return readResult{}, s.ReadError(ctx, err)
	}
	if v, err = s.awaitMinIndex(ctx, v, q.minIndex); err != nil {
		return readResult{}, err
	}
	s.Backend.CountLookup(serving.ByLeader)
	f(v)
	return readResult{view: v, level: apiv1.Level_LEADER}, nil
}

// confirmedView returns a view that includes every write acknowledged before the call.
func (s *Server) confirmedView(ctx context.Context, q readOptions) (*snapshot.View, error) {
	if q.explain {
		return s.ReadView(ctx)
	}
	return s.LookupView(ctx)
}

// minIndexTimeout is how long a lookup waits for its minimum index. It covers the lag of a
// connected follower. Waiting longer would not help, because any index that a client has seen is
// committed, and a request with a bogus index would hold resources until its deadline.
const minIndexTimeout = 300 * time.Millisecond

// awaitMinIndex returns v, or waits briefly for a newer view if v is older than index.
func (s *Server) awaitMinIndex(ctx context.Context, v *snapshot.View, index uint64) (*snapshot.View, error) {
	if v.Index >= index {
		return v, nil
	}
	g, err := s.RequireGroup()
	if err != nil {
		return nil, err
	}
	soon, cancel := context.WithTimeout(ctx, minIndexTimeout)
	defer cancel()
	newer, err := g.AwaitIndex(soon, index)
	switch {
	case err == nil:
		return newer, nil
	case errors.Is(err, context.DeadlineExceeded):
		return nil, apimsg.Errorf(apiv1.ReasonTooStale, nil,
			"%s is at index %d, but the request requires at least %d", s.Backend.Self().Name, g.View().Index, index)
	}
	return nil, apimsg.AsStatus(err)
}

// readStale returns the published view and a bound on its age. If the age is unknown or exceeds the
// limit, it queries the leader, because an idle cluster commits nothing that would show the view to
// be fresh.
func (s *Server) readStale(ctx context.Context, q readOptions) (readResult, error) {
	if s.Saved != nil {
		return s.readSaved(q)
	}
	g, err := s.RequireGroup()
	if err != nil {
		return readResult{}, err
	}
	if _, err := s.awaitMinIndex(ctx, g.View(), q.minIndex); err != nil {
		return readResult{}, err
	}
	a := readResult{level: apiv1.Level_STALE}
	a.view, err = s.StaleView()
	if err == nil {
		a.age, a.ageKnown = g.Age(a.view)
	}
	freshEnough := a.ageKnown && a.age <= q.maxStaleness
	if q.maxStaleness == 0 || freshEnough {
		return a, err
	}
	fresh, err := s.confirmedView(ctx, q)
	if err == nil {
		if a.view, err = s.awaitMinIndex(ctx, fresh, q.minIndex); err != nil {
			return readResult{}, err
		}
		a.age, a.ageKnown = g.Age(a.view)
		if a.ageKnown && a.age <= q.maxStaleness {
			return a, nil
		}
	}
	if ctx.Err() == context.Canceled {
		return readResult{}, apimsg.AsStatus(context.Canceled)
	}
	age := "of unknown age"
	if a.ageKnown {
		age = a.age.Round(time.Millisecond).String() + " old"
	}
	return readResult{}, apimsg.Errorf(apiv1.ReasonTooStale, nil,
		"the state of %s is %s, the max staleness is %v, and the leader did not confirm a newer state",
		s.Backend.Self().Name, age, q.maxStaleness)
}

// markStale adds the index of v to the metadata of a stale query's error, which has no Read field.
func markStale(err error, q serving.Query, v *snapshot.View) error {
	if !serving.IsStale(q) {
		return err
	}
	reason, original, retry := apiv1.ReasonOf(err)
	data := map[string]string{rpcinfo.StaleIndexKey: strconv.FormatUint(v.Index, 10)}
	maps.Copy(data, original)
	return apiv1.Status(reason, status.Convert(err).Message(), data, retry).Err()
}

// lookupReadInfo returns the Read field of a lookup response.
func (s *Server) lookupReadInfo(ctx context.Context, a readResult) *apiv1.Read {
	r := s.ReadInfo(ctx, a.view)
	r.Level = a.level
	if l := a.lease; l != nil {
		r.Floor, r.GrantedBy, r.GrantedTerm, r.LeaseLeft = l.Floor, l.By, l.Term, durationpb.New(l.Left(a.now))
	}
	if a.ageKnown {
		r.Age = durationpb.New(a.age)
	}
	return r
}

// holdMessage describes what holds back the barrier. It returns nil on a follower.
func holdMessage(g *raftgroup.Group, v *snapshot.View) *apiv1.Hold {
	t := g.Tenure()
	if t == nil {
		return nil
	}
	h := t.Hold(v)
	m := &apiv1.Hold{Server: h.Server, Index: h.Index, Holders: uint32(h.Holders)}
	for _, d := range []struct {
		value time.Duration
		to    **durationpb.Duration
	}{{h.Left, &m.Left}, {h.Waited, &m.Waited}, {h.Former, &m.Former}} {
		if d.value > 0 {
			*d.to = durationpb.New(d.value)
		}
	}
	return m
}

// recordLeaseMiss counts a lookup that cannot be served under a read lease, and adds the cause to
// its span.
func (s *Server) recordLeaseMiss(ctx context.Context, p serving.Path, why string) {
	s.Backend.CountLookup(p)
	if s.Tracer != nil {
		trace.SpanFromContext(ctx).SetAttributes(spanMiss.String(why))
	}
}

// spanMiss is the span attribute for why a lookup was not served under a read lease.
const spanMiss = attribute.Key("berth.lease_miss")
