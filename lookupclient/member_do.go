package lookupclient

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// ErrBusy indicates that [Member.Do] did not start the handler, because the activation of a
// [Kind.Serial] kind was busy with other requests.
var ErrBusy = errors.New("the activation is busy")

// PanicError is a panic that the member recovered from a handler or from [Kind.Deactivate].
type PanicError struct {
	// Value is the argument of panic, and Stack is the goroutine's stack at that moment.
	Value any
	Stack []byte
}

func (e *PanicError) Error() string { return safetext.Line(fmt.Sprintf("panic: %v", e.Value)) }

// Do runs handler inside the activation of id, on the caller's goroutine, and returns its error.
// epoch is the [Placement.Epoch] that the requester sent; zero matches any epoch.
//
// A graceful stop admits no new request, and waits for running handlers for up to
// [Kind.StopTimeout]. Until then it does not affect them: their ctx and a.Context() are not
// canceled, and [Activation.Check] succeeds. A lost lease cancels them immediately. The process can
// be paused at any point, so send a.Epoch with each write.
//
// If id is active, Do makes no call to the cluster. Otherwise it looks id up, and starts the
// activation if id is settled on this member, as it is for a kind that settles on placement. Do
// never places id.
//
// Besides the handler's error, Do returns:
//   - An error that wraps [ErrGone] if this member does not own id under that epoch, or the
//     activation is stopping. Pass that on, so that the requester looks up the owner again.
//   - An error that wraps [ErrBusy] if the kind is [Kind.Serial] and the request could not wait
//     for its turn. A handler that calls its own identity with its ctx gets this immediately.
//   - A [*PanicError] if the handler panics. The activation then stops, as a crash.
//
// The error matches ErrGone or ErrBusy only if the handler was not started, so a retry is safe. If
// the handler itself returns one of them, for example from a nested [Client.Reach], Do hides that
// from [errors.Is].
func (m *Member) Do(ctx context.Context, id placement.Identity, epoch placement.Epoch, handler func(ctx context.Context, a *Activation) error) (err error) {
	a, err := m.activationFor(ctx, id, epoch)
	if err != nil {
		return err
	}
	r := newRequest(ctx, a)
	defer r.close()
	if err := a.admit(r); err != nil {
		return err
	}
	defer a.finish(r)
	defer func() {
		if x := recover(); x != nil {
			err = a.crash(x)
		}
	}()
	if err = handler(r, a); err != nil && (errors.Is(err, ErrGone) || errors.Is(err, ErrBusy)) {
		return handlerError{err}
	}
	return err
}

// crash stops the activation after a callback has panicked with value. The deferred function that
// recovered the panic must call it, so that the stack is still that of the panic.
func (a *Activation) crash(value any) error {
	err := &PanicError{Value: value, Stack: debug.Stack()}
	text := err.Error()
	a.failure.CompareAndSwap(nil, &text)
	a.requestStop(err)
	a.kind.loop.m.client.conn.warnings.warn("activation panicked", "", "identity", a.Identity.String(), "error", err, "stack", string(err.Stack))
	return err
}

// handlerError is the error of a handler that ran. It matches everything that err matches, except
// for the errors that invite a retry.
type handlerError struct{ err error }

func (e handlerError) Error() string      { return e.err.Error() }
func (e handlerError) As(target any) bool { return errors.As(e.err, target) }
func (e handlerError) Is(target error) bool {
	return target != ErrGone && target != ErrBusy && errors.Is(e.err, target)
}

// ownerLookupTimeout limits the lookup for a request that finds no activation. The requester
// retries after ErrGone, so it need not cover an election.
const ownerLookupTimeout = time.Second

// activationFor returns the confirmed activation that a request is for, and starts it if necessary.
// Every error wraps ErrGone.
func (m *Member) activationFor(ctx context.Context, id placement.Identity, epoch placement.Epoch) (*Activation, error) {
	a := m.current(id)
	if a != nil && a.ready.Load() && epoch <= a.Epoch {
		return m.awaitConfirmation(ctx, a, epoch)
	}
	var err error
	p := Placement{Identity: id}
	if a != nil && epoch <= a.Epoch {
		p.Epoch = a.Epoch // Kind.Activate is running
	} else if p.Epoch, err = m.lookUpOwnEpoch(ctx, id); err != nil {
		return nil, m.gone(id, err)
	}
	if epoch != 0 && p.Epoch != epoch {
		return nil, m.wrongEpoch(id, p.Epoch, epoch)
	}
	if a, err = m.activatePlacement(ctx, p); err != nil {
		return nil, m.gone(id, err)
	}
	return m.awaitConfirmation(ctx, a, epoch)
}

// errNotActive is why a member that does not own an identity rejects its requests.
var errNotActive = errors.New("it is not active there")

// lookUpOwnEpoch returns the epoch under which id is settled on the current incarnation.
func (m *Member) lookUpOwnEpoch(ctx context.Context, id placement.Identity) (placement.Epoch, error) {
	s := m.State()
	if _, hosted := m.config.Kinds[id.Kind]; !hosted || s.LeaseLeft <= 0 || id.Validate() != nil {
		return 0, errNotActive
	}
	ctx, cancel := context.WithTimeoutCause(ctx, ownerLookupTimeout, errCallTimeout)
	defer cancel()
	// Unlike Lookup, BatchLookup does not wait for a placement that is pending elsewhere.
	resp, err := m.client.api.BatchLookup(ctx, &apiv1.BatchLookupRequest{Identities: []*apiv1.Identity{{Kind: id.Kind, Key: id.Key}}})
	if err != nil {
		return 0, err
	}
	for _, r := range resp.Results {
		if p := r.Placement; r.Error == nil && p.GetIncarnation() == uint64(s.Incarnation) && !p.GetDraining() {
			return placement.Epoch(p.GetEpoch()), nil
		}
	}
	return 0, errNotActive
}
