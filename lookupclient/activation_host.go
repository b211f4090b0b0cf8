package lookupclient

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/lookupclient/internal/deadlock"
	"github.com/berth/berth/placement"
)

// activationHost is all that activations and their table need of their member and its client. It
// never changes, and any goroutine may use it unless noted otherwise.
type activationHost struct {
	name        placement.MemberID
	ctx         context.Context      // canceled when the member begins to stop
	now         func() time.Duration // the member's clock
	tasks       *sync.WaitGroup      // the goroutines that Member.Close waits for
	post        func(func())         // runs a function on the member's loop
	isConnected func() bool          // the member has a stream to the leader
	endedEpochs *atomic.Uint64       // see leaderLookup

	alarms      alarmSetter
	jobs        *memberJobs // nil if no kind has jobs
	deadlocks   *deadlock.Reporter
	callTimeout time.Duration // Config.Timeout

	warnings *warnings
	tracing  *tracing            // nil without Config.TracerProvider
	logger   func() *slog.Logger // for records that must not be discarded
}

// alarmSetter is the part of [memberAlarms] that activations use.
type alarmSetter interface {
	set(ctx context.Context, a *Activation, atMs int64, ends uint64) (version uint64, err error)
	hasCall(a *Activation) bool // only on the member's loop
}

// newActivationHost returns the host for the activations of m.
func newActivationHost(m *Member, alarms alarmSetter) *activationHost {
	return &activationHost{
		name:        m.config.Name,
		ctx:         m.ctx,
		now:         m.config.Now,
		tasks:       &m.tasks,
		post:        m.post,
		isConnected: func() bool { return m.State().Server != "" },
		endedEpochs: &m.endedEpochs,
		alarms:      alarms,
		jobs:        m.jobs,
		deadlocks:   m.deadlocks,
		callTimeout: m.client.callTimeout,
		warnings:    m.client.warnings,
		tracing:     m.client.tracing,
		logger:      m.client.loggerOrDefault,
	}
}

func (a *Activation) host() *activationHost { return a.kind.table.host }

// goCallback runs the Kind callback f on a new goroutine. It then calls after, even if f exited the
// goroutine with runtime.Goexit, as t.FailNow does.
func (h *activationHost) goCallback(f, after func()) {
	h.tasks.Go(func() {
		defer after()
		f()
	})
}

// logPanic logs a recovered panic. Unlike a warning, it is never throttled or discarded: without
// the member, the panic would have been printed.
func (h *activationHost) logPanic(id placement.Identity, err error, stack []byte) {
	h.logger().Error("activation panicked", "identity", id.String(), "error", err, stackKey, string(stack))
}
