package lookupclient

import (
	"cmp"
	"context"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/healthcheck"
	"github.com/berth/berth/internal/keywork"
	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient/internal/gate"
	routing "github.com/berth/berth/lookupclient/internal/route"
	"github.com/berth/berth/placement"
)

// privateMember is what the routers, package service and the agent need of a [Member], beyond its exported methods.
// They get it from [private.Of].
type privateMember struct{ m *Member }

type memberView = private.View[privateMember]

// For returns the view of m.
func (privateMember) For(m *Member) privateMember { return privateMember{m} }

// Serve is [Member.Do] or [Member.Subscribe] for a router, which describes its request in spec. The handler's context
// is the request, which the router may cancel.
func (p privateMember) Serve(
	ctx context.Context,
	id placement.Identity,
	epoch placement.Epoch,
	spec gate.Spec,
	handler func(*gate.Request, *Activation) error,
) error {
	return p.m.serve(ctx, id, epoch, spec, handler)
}

// Work returns the host of the member's stored work.
func (p privateMember) Work() *keywork.Host { return p.m.work }

// IsSerial reports whether the member hosts the kind, and the kind's requests take turns.
func (p privateMember) IsSerial(kind string) bool { return p.m.config.Kinds[kind].Serial }

// NeedsProgress reports whether the member may cut off the kind's downloads if they make no progress.
func (p privateMember) NeedsProgress(kind string) bool {
	k := p.m.config.Kinds[kind]
	return k.HandlerTimeout != 0 || k.Deactivate != nil
}

// QueueTimeout returns how long a request of the kind may wait for its turn.
func (p privateMember) QueueTimeout(kind string) time.Duration {
	return cmp.Or(p.m.config.Kinds[kind].QueueTimeout, defaultQueueTimeout)
}

// Active returns the activation of id if it is running on this member, and may act right now. Otherwise the error
// wraps [ErrGone]. An epoch of zero matches any epoch. The call counts as a request for [Kind.IdleTimeout].
//
// Unlike [Member.Do], Active makes no call to the cluster and starts no activation. It blocks only while the
// activation waits for the cluster's confirmation, because a requester can see the settled placement a few
// milliseconds before the member does.
//
// Only read from the result, and make changes in Do. A graceful stop does not wait for the caller of Active, so
// the next owner could load the state before the caller has written it.
func (p privateMember) Active(ctx context.Context, id placement.Identity, epoch placement.Epoch) (*Activation, error) {
	return p.m.table.active(ctx, id, epoch)
}

// Stopping returns a channel that is closed when the activation of id begins to stop. It finds or starts the
// activation as [Member.Do] does, and returns the same errors.
func (p privateMember) Stopping(ctx context.Context, id placement.Identity, epoch placement.Epoch) (<-chan struct{}, error) {
	a, err := p.m.table.activationFor(ctx, id, epoch)
	if err != nil {
		return nil, err
	}
	return a.gate.Closing(), nil
}

// Health returns the member as a [healthcheck.Monitor] uses it.
func (p privateMember) Health() healthcheck.Member { return checkedMember(p) }

// StoreCheck returns a health check of the stores of all kinds. A failed check moves the identities to other
// members, so StoreCheck returns nil if any kind could lose something in a move, or has no store to check.
func (p privateMember) StoreCheck() func(context.Context) error {
	var checks []func(context.Context) error
	for _, k := range p.m.config.Kinds {
		if !k.isStored() || k.state.storeCheck() == nil {
			return nil
		}
		checks = append(checks, k.state.storeCheck())
	}
	return func(ctx context.Context) error {
		for _, check := range checks {
			if err := check(ctx); err != nil {
				return err
			}
		}
		return nil
	}
}

// IsLingering reports whether [Member.Leave] has been called, and [MemberConfig.Linger] has not ended yet. The
// member may have left the cluster already.
func (p privateMember) IsLingering() bool {
	leave := p.m.firstLeave.Load()
	return leave != nil && !p.m.endLingerRequested.Load() && time.Since(leave.began) < p.m.config.Linger
}

// AddRelayed changes the number of streams that this process relays to other members. While the member is
// lingering, Leave waits for those streams.
func (p privateMember) AddRelayed(delta int64) { p.m.relayed.Add(delta) }

// awaitRelayed waits until the relayed streams have finished, or the linger has ended.
func (p privateMember) awaitRelayed(ctx context.Context) {
	for p.m.relayed.Load() > 0 && p.IsLingering() {
		if routing.DeadlineIsNear(ctx) || !ctxtime.Wait(ctx, routing.DrainPollInterval) {
			p.m.EndLinger()
		}
	}
}
