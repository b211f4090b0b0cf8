package route

import (
	"context"
	"errors"
	"time"
)

// StreamGrace is how long a stream may continue after its activation has begun to stop. It lets a
// short stream finish, and a handler send a last message.
const StreamGrace = 500 * time.Millisecond

// ErrStreamEnded is the error of reads and writes on a stream that the owner has ended.
var ErrStreamEnded = errors.New("the stream has ended, because its activation is stopping")

// Activation is what limits a stream's lifetime. The private view of a lookupclient.Activation implements it.
type Activation interface {
	// StopBegun returns a channel that is closed when the activation begins to stop.
	StopBegun() <-chan struct{}
	// Lifetime returns a context that is canceled when the activation must stop acting.
	Lifetime() context.Context
	// LeaseLeft returns how long the member is certain to remain the only owner.
	LeaseLeft() time.Duration
}

// AwaitStreamEnd returns true when a stream of a must end, or false if done is closed first. A
// stream must end StreamGrace after a begins to stop, and immediately if a may no longer act.
//
// If extend is not nil, it is called when the stop begins, and at the end of each grace period. It
// reports whether the stream has earned another one since the previous call.
func AwaitStreamEnd(a Activation, done <-chan struct{}, extend func() bool) bool {
	canceled := a.Lifetime().Done()
	select {
	case <-done:
		return false
	case <-a.StopBegun():
	case <-canceled:
	}
	if extend != nil {
		extend()
	}
	grace := time.NewTicker(StreamGrace)
	defer grace.Stop()
	for a.LeaseLeft() > 0 {
		select {
		case <-done:
			return false
		case <-canceled:
			canceled = nil // it is also canceled in a graceful stop, after the last handler
		case <-grace.C:
			if extend == nil || !extend() {
				return true
			}
		}
	}
	return true
}

// DrainPollInterval is how often a process that stops counts the streams that it relays.
const DrainPollInterval = 20 * time.Millisecond

// DeadlineIsNear reports whether a process that stops must end the streams that it relays, to
// finish before the deadline of ctx.
func DeadlineIsNear(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ok && time.Until(deadline) < time.Second
}
