package gate

import (
	"time"

	"github.com/berth/berth/lookupclient/internal/leaseclock"
	"github.com/berth/berth/placement"
)

// Config has the limits that all gates of one kind share on one member. It must not change. The fields without a
// comment are those of lookupclient.Kind, with their defaults.
type Config struct {
	Member placement.MemberID // for the text of errors

	Serial         bool
	MaxQueued      int
	QueueTimeout   time.Duration
	HandlerTimeout time.Duration
	StopTimeout    time.Duration
	// HasDefaultHandlerTimeout indicates that the program has not set HandlerTimeout itself.
	HasDefaultHandlerTimeout bool

	// WatchDeadlock searches the cluster for a cycle of waiting turns: see deadlock.Reporter.Watch.
	WatchDeadlock func(callers []uint64, holder func() uint64) (victim <-chan struct{}, stop func())
}

// Owner is the activation that a gate belongs to. Its methods are called on the goroutines of requests and timers.
type Owner interface {
	// These methods only read. The gate may call them while it holds its mutex.
	Gate() *Gate
	Config() *Config
	Identity() placement.Identity
	Epoch() placement.Epoch
	Scope() *leaseclock.Scope
	// HasCrashed reports whether the gate was closed because a change may be half made, as after a panic.
	HasCrashed() bool

	// OnUse is called before a request that restarts the idle time leaves the gate.
	OnUse()
	// OnUnused is called when the gate has become empty, if [Gate.CloseIfIdle] has found only requests that are no use.
	OnUnused()
	// OnEmpty is called when the last request of a closed gate has finished. See [Gate.Abandon] for isAbandoned.
	OnEmpty(isAbandoned bool)
	// OnProgress is called when a handler continues after a shared write, although the gate is closed.
	OnProgress()
	// OnStuck is called when a handler has run past its timeout. It must close the gate before it returns.
	OnStuck(cause error)

	// ReportBusy logs a request that has got no turn because of the queue.
	ReportBusy(status QueueStatus, err error)
	// ReportTimeout logs a request that has run past its timeout.
	ReportTimeout(message string, cause error)
}
