package serving

import (
	"context"

	"go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/peers/leaderwait"
	"github.com/berth/berth/snapshot"
)

// Base is the state that all handlers of a server share.
type Base struct {
	// Backend is the server.
	Backend Backend
	// Saved, if set, is the only state: the handlers serve a snapshot file, and only stale reads.
	Saved *snapshot.View
	// Problems returns what keeps the server from forming or joining its cluster. It may be nil.
	Problems func() []string
	// Ready returns the first check of /readyz that fails, or nil. It is nil if Saved is set.
	Ready func(context.Context) error
	// Tracer creates spans for the waits within a call. It is nil if tracing is off.
	Tracer trace.Tracer
	// Stopping is closed when the server stops. That ends member streams and watches.
	Stopping <-chan struct{}
	// Calls holds the calls that wait for a leader. Renewals holds the keepalives of sessions instead,
	// whose leases could expire behind the other calls.
	Calls, Renewals leaderwait.Queue
}

// Role returns the server's role in the Raft group.
func (s *Base) Role() apiv1.Role_Name {
	if s.Saved != nil {
		return apiv1.Role_UNSPECIFIED
	}
	g := s.Backend.Group()
	if g == nil {
		return apiv1.Role_FORMING
	}
	if g.Tenure() != nil {
		return apiv1.Role_LEADER
	}
	for _, x := range g.Servers() {
		if x.Name == s.Backend.Self().Name && x.Voter {
			return apiv1.Role_FOLLOWER
		}
	}
	return apiv1.Role_NONVOTER // also if the server has not received the configuration yet
}

// ReadInfo returns the Read field of a response that was served from v at level LEADER.
func (s *Base) ReadInfo(ctx context.Context, v *snapshot.View) *apiv1.Read {
	return &apiv1.Read{
		ServedBy:    s.Backend.Self().Name,
		Role:        s.Role(),
		Level:       apiv1.Level_LEADER,
		Term:        v.Term,
		Index:       v.Index,
		ForwardedBy: ForwardedBy(ctx),
	}
}

// RequireGroup returns the Raft group, or NO_LEADER if it has not started.
func (s *Base) RequireGroup() (*raftgroup.Group, error) {
	g := s.Backend.Group()
	if g == nil && s.Backend.Cluster() != "" {
		return nil, apimsg.Errorf(apiv1.ReasonNoLeader, nil,
			"the server has not started Raft yet: it is loading its state, has found another cluster in --join, "+
				"or was restored and is waiting for the previous cluster's leases to expire")
	}
	if g == nil {
		return nil, apimsg.Errorf(apiv1.ReasonNoLeader, nil,
			"the server does not belong to a cluster yet: berth status shows what it is waiting for")
	}
	return g, nil
}

// ReadView returns a view that includes every write acknowledged before the call.
func (s *Base) ReadView(ctx context.Context) (*snapshot.View, error) {
	return s.traceRead(ctx, s.Backend.ReadView)
}

// LookupView is like ReadView, for a call that reads only placements. It usually writes nothing.
func (s *Base) LookupView(ctx context.Context) (*snapshot.View, error) {
	return s.traceRead(ctx, s.Backend.LookupView)
}

func (s *Base) traceRead(ctx context.Context, read func(context.Context) (*snapshot.View, error)) (*snapshot.View, error) {
	ctx, span := s.StartSpan(ctx, "read index")
	v, err := read(ctx)
	if err != nil {
		EndSpan(span, err)
		return nil, err
	}
	EndSpan(span, nil, apiv1.SpanIndex.Int64(int64(v.Index)))
	return v, nil
}

// BoundedReadView is like ReadView, but applies the call budget and returns API errors. It is for
// streams, which have no budget of their own.
func (s *Base) BoundedReadView(ctx context.Context) (*snapshot.View, error) {
	ctx, cancel := WithBudget(ctx, BudgetMargin)
	defer cancel()
	v, err := s.ReadView(ctx)
	if err != nil {
		return nil, s.ReadError(ctx, err)
	}
	return v, nil
}

// ReadError converts the error of a read to an API error.
func (s *Base) ReadError(ctx context.Context, err error) error {
	if r, _, _ := apiv1.ReasonOf(err); r != "" {
		return err
	}
	if ctx.Err() == context.Canceled {
		return apimsg.AsStatus(context.Canceled)
	}
	return s.NoLeader(ctx, err)
}

// NotTakenIn explains why a server that is waiting to be added knows no peer and no leader.
const NotTakenIn = "this server has not been added to the cluster yet: the leader cannot reach its Raft port, " +
	"or the cluster's first server is not the leader, or was restored and is waiting for the previous cluster's leases to expire"

// NoLeader returns the error for a call that timed out without a leader: NO_QUORUM if a majority is
// unreachable, and otherwise NO_LEADER.
func (s *Base) NoLeader(ctx context.Context, cause error) error {
	ctx, cancel := diagnosticContext(ctx, quorumTimeout)
	defer cancel()
	g := s.Backend.Group()
	if g != nil && len(g.Servers()) == 0 {
		return apimsg.Errorf(apiv1.ReasonNoLeader, nil, "%s", NotTakenIn)
	}
	if g != nil && !s.Backend.Quorum(ctx) {
		return apimsg.Errorf(apiv1.ReasonNoQuorum, nil,
			"a majority of the voting servers cannot be reached from %s: %v", s.Backend.Self().Name, cause)
	}
	return apimsg.Errorf(apiv1.ReasonNoLeader, nil, "%s has no known leader: %v", s.Backend.Self().Name, cause)
}

// CheckCluster returns CLUSTER_MISMATCH if the caller expects a different cluster than this
// server's. It accepts a caller that expects none, and any caller while the server has no cluster.
func (s *Base) CheckCluster(expected string) error {
	own := s.Backend.Cluster()
	if own == "" || expected == "" || own == expected {
		return nil
	}
	return s.ClusterMismatch(expected)
}

// ClusterMismatch returns the error for a caller that expects another cluster.
func (s *Base) ClusterMismatch(expected string) error {
	own := s.Backend.Cluster()
	return apimsg.Errorf(apiv1.ReasonClusterMismatch, map[string]string{"cluster": own},
		"this server belongs to cluster %s, but the caller expects %.80q; nothing was changed", own, expected)
}
