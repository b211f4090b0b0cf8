package protoactor

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/berth/berth/lookupclient"
)

// attemptsMax is how many activations one request tries. It keeps a grain that stops as soon as it
// has started from flooding the servers with placements.
const attemptsMax = 10

// request is a call to a grain.
type request struct {
	lookup       *lookup
	identity     string
	message      any
	sender       actor.SenderContext
	deadline     time.Time
	awaitsMember bool // it waits out a restart of the kind's last member

	owner   lookupclient.Placement // of the current attempt
	attempt *exchange
}

// start resolves the grain, and makes the first attempt.
func (r *request) start(kind string) error {
	ctx, cancel := context.WithDeadline(context.Background(), r.deadline)
	defer cancel()
	id := r.lookup.encode(r.identity, kind)
	p, err := r.lookup.resolve(ctx, id)
	if r.awaitsMember && errors.Is(err, lookupclient.ErrNoMember) {
		p, err = r.lookup.client.Load().ResolveAfter(ctx, id, 0)
	}
	if err != nil {
		return fmt.Errorf("resolve grain %.80q of kind %q: %w", r.identity, kind, err)
	}
	r.send(p)
	return nil
}

func (r *request) send(p lookupclient.Placement) {
	r.owner, r.attempt = p, r.lookup.peers.send(r.sender, r.lookup.pidOf(p, r.identity), p.Index, r.message, r.deadline)
}

// await returns the response. If an activation has certainly not handled the message, await sends
// it to the next one. It repeats nothing after a timeout.
func (r *request) await() (any, error) {
	for attempts := 1; ; attempts++ {
		response, err := r.attempt.result()
		if !errors.Is(err, actor.ErrDeadLetter) || attempts == attemptsMax {
			return response, err
		}
		if err != errNotSent && r.lookup.isRunning(r.owner, r.deadline) {
			return nil, err // the grain has forwarded the message to an actor that has stopped
		}
		if err := r.sendToSuccessor(); err != nil {
			return nil, err
		}
	}
}

// sendToSuccessor waits for the grain's next activation, and sends the message to it.
func (r *request) sendToSuccessor() (err error) {
	ctx, cancel := context.WithDeadline(context.Background(), r.deadline)
	defer cancel()
	var p lookupclient.Placement
	if r.awaitsMember {
		p, err = r.lookup.client.Load().ResolveAfter(ctx, r.owner.Identity, r.owner.Epoch)
	} else {
		p, err = r.lookup.resolveSuccessor(ctx, r.owner)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", actor.ErrDeadLetter, err)
	}
	r.send(p)
	return nil
}

// timeLeft is never negative, which would mean no timeout to a future.
func timeLeft(deadline time.Time) time.Duration { return max(0, time.Until(deadline)) }
