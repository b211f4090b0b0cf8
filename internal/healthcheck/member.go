package healthcheck

import (
	"context"
	"log/slog"

	"github.com/berth/berth/placement"
)

// Member is what a [Monitor] needs of its member and of the cluster.
type Member interface {
	Name() placement.MemberID
	Logger() *slog.Logger
	// LeaveRate returns how many activations may stop in a second, or zero for any number.
	LeaveRate() int
	// CountCheck records the result of a check in the metrics.
	CountCheck(err error)
	// SetAdmission makes the member call admit before each new activation, which fails if admit
	// returns an error. admit must not block.
	SetAdmission(admit func(Placement) error)
	// Peers returns the other members that may get identities of this member's kinds.
	Peers(ctx context.Context) ([]Peer, error)
	// IsConnected reports whether a peer is known to have a stream to the leader.
	IsConnected(ctx context.Context, p Peer) bool
	// SharedKinds returns those of the member's kinds that another member hosts too.
	SharedKinds(ctx context.Context) ([]Kind, error)
	// AwaitSuccessor waits until p has ended, and then places its identity. It returns nil once
	// another member owns the identity, or has found that it does not exist.
	AwaitSuccessor(ctx context.Context, p Placement) error
}

// Peer is another member.
type Peer struct {
	Name    placement.MemberID
	Address string
	// Kinds are those of this member for which the peer is eligible.
	Kinds []string
}

// Placement is a placement on this member.
type Placement struct {
	Identity placement.Identity
	Epoch    placement.Epoch
}

// Kind is a kind that the member hosts.
type Kind struct {
	Name string
	// Confirms indicates that a placement settles only once its owner has started the identity.
	Confirms bool
	// Loads indicates that the kind has an Activate callback.
	Loads bool
	// Activations are those that admit requests, the most recently used first.
	Activations []Activation
}

// Activation is an activation on this member.
type Activation interface {
	Placement() Placement
	// Release begins a graceful stop.
	Release()
	HasStopped() bool
}
