package route

import (
	"context"
	"time"

	"github.com/berth/berth/placement"
)

// Host is what the routers need to know about their member, beyond its exported methods.
type Host interface {
	// IsSerial reports whether the member hosts the kind, and its requests take turns.
	IsSerial(kind string) bool
	// NeedsProgress reports whether the member may cut the kind's downloads unless they make progress.
	NeedsProgress(kind string) bool
	// StoreCheck returns a health check for the stores of all kinds. That is nil if a kind has no store, or
	// could lose something in a move.
	StoreCheck() func(context.Context) error
	// QueueTimeout returns how long a request of the kind may wait for its turn.
	QueueTimeout(kind string) time.Duration
	// HasQueue reports whether a request waits for the turn of a serial activation.
	HasQueue(a Activation) bool
	// Hold makes an activation count one more subscriber, until release is called. It fails if the
	// activation is stopping.
	Hold(a Activation) (release func(), err error)
	// AddRelayed changes the number of streams that this process relays to other members. Leave
	// waits for them while the member lingers.
	AddRelayed(delta int64)
	// IsLingering reports whether Leave has been called, and the member's Linger has not ended. The
	// member may have left already.
	IsLingering() bool
	// Stopping returns a channel that is closed when an activation begins to stop. It finds the
	// activation as Member.Do does, and has the same errors.
	Stopping(ctx context.Context, id placement.Identity, epoch placement.Epoch) (<-chan struct{}, error)
}

// Package lookupclient sets these.
var (
	// HostOf returns the Host of a *lookupclient.Member.
	HostOf func(member any) Host
	// ContextOf is Activation.Context for berth's own packages. It leaves the default IdleTimeout on.
	ContextOf func(a Activation) context.Context
	// StoppingOf is the same for Activation.Stopping.
	StoppingOf func(a Activation) <-chan struct{}
	// AddSockets counts an activation's upgraded connections, which the default IdleTimeout must not close.
	AddSockets func(a Activation, delta int32)
)
