package lookupclient

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/berth/berth/internal/keywork"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/deadlock"
	"github.com/berth/berth/placement"
)

// hostingMember is all that activations and their table call of their [Member].
type hostingMember interface {
	// State is [Member.State]. Any goroutine may call it.
	State() MemberState
	// workHost returns the host of the member's stored work. Any goroutine may call it.
	workHost() *keywork.Host
	// post runs a function on the member's loop, unless the member has stopped. Any goroutine may call it.
	post(func())
	// send sends a message to the leader, or drops the message if the member has no stream. Only the member's
	// loop may call it.
	send(*apiv1.FromMember)
}

// activationHost is the environment that the activations of one member share. Its fields never change, and any
// goroutine may use it.
type activationHost struct {
	hostingMember
	config *MemberConfig // with its defaults
	client *memberClient
	ctx    context.Context // canceled when the member begins to stop
	tasks  *sync.WaitGroup // the goroutines that Member.Close waits for

	deadlocks *deadlock.Reporter

	cordoned    <-chan struct{} // closed once the cluster has cordoned a member that is leaving
	setCordoned func()

	// These are short forms of fields of config and client.
	name     placement.MemberID
	now      func() time.Duration // the member's clock
	warnings *warnings
	logger   func() *slog.Logger // for records that must not be discarded
}

func newActivationHost(ctx context.Context, member hostingMember, config *MemberConfig, client *memberClient, tasks *sync.WaitGroup) *activationHost {
	cordoned := make(chan struct{})
	return &activationHost{
		hostingMember: member,
		config:        config,
		client:        client,
		ctx:           ctx,
		tasks:         tasks,
		deadlocks:     deadlock.NewReporter(ctx, client.members),
		cordoned:      cordoned,
		setCordoned:   sync.OnceFunc(func() { close(cordoned) }),
		name:          config.Name,
		now:           config.Now,
		warnings:      client.warnings,
		logger:        client.loggerOrDefault,
	}
}

// isConnected reports whether the member has a stream to the leader.
func (h *activationHost) isConnected() bool { return h.State().Server != "" }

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
