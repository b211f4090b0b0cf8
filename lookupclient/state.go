package lookupclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/berth/berth/placement"
)

// defaultWriteTimeout is the default of [State.WriteTimeout].
const defaultWriteTimeout = 10 * time.Second

// State is the typed, fenced state of a kind's activations. Each activation claims and loads its
// value once, keeps it in memory, and writes each change to your storage. Host the result of
// [State.Kind], and call Get and Set in handlers. Package fence has the functions that Claim and
// Write need. Do not change or copy a State after you have called Kind.
type State[T any] struct {
	// Claim records the epoch in the storage and reads the value, in one step. It is required, and
	// follows the rules of [Kind.Activate]. It may return [ErrNoSuchIdentity].
	Claim func(ctx context.Context, id placement.Identity, epoch placement.Epoch) (T, error)
	// Write stores v, and must fail if the storage has recorded a larger epoch. It is required.
	Write func(ctx context.Context, id placement.Identity, epoch placement.Epoch, v T) error
	// WriteTimeout limits each call of Write. Default: 10s.
	WriteTimeout time.Duration
}

// stateCell holds the value of one activation.
type stateCell[T any] struct {
	state   *State[T]
	value   atomic.Pointer[T] // nil after a failed write
	writing atomic.Bool
}

// errStateUnknown is the error of Get and Set after a failed write.
var errStateUnknown = errors.New("a write has failed, so the state in memory may be out of date")

// Kind returns k as a [Kind.Serial] kind whose activations claim and load their value. If k has an
// Activate, that runs afterwards, and may call Get. [Activation.Value] remains free for other uses.
// A kind can have only one State.
func (s *State[T]) Kind(k Kind) Kind {
	next := k.Activate
	k.Serial = true
	k.Activate = func(ctx context.Context, a *Activation) error {
		if err := s.load(ctx, a); err != nil || next == nil {
			return err
		}
		return next(ctx, a)
	}
	return k
}

func (s *State[T]) load(ctx context.Context, a *Activation) error {
	if s.Claim == nil || s.Write == nil {
		return fmt.Errorf("%w: a State needs both Claim and Write", ErrInvalid)
	}
	if err := checkRange("WriteTimeout", s.WriteTimeout, kindTimeoutMin, time.Hour); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if a.cell != nil {
		return fmt.Errorf("%w: kind %s has more than one State", ErrInvalid, a.Identity.Kind)
	}
	v, err := s.Claim(ctx, a.Identity, a.Epoch)
	if err != nil {
		return err
	}
	cell := &stateCell[T]{state: s}
	cell.value.Store(&v)
	a.cell = cell
	return nil
}

func (s *State[T]) cellOf(a *Activation) (*stateCell[T], error) {
	cell, ok := a.cell.(*stateCell[T])
	if !ok || cell.state != s {
		return nil, fmt.Errorf("%w: kind %s does not have this State", ErrInvalid, a.Identity.Kind)
	}
	return cell, nil
}

// Get returns the value that a last loaded or wrote. Do not modify what the value refers to: pass a
// new value to Set. Get returns [ErrInvalid] if the kind of a does not come from s.Kind, and another
// error after a failed write.
func (s *State[T]) Get(a *Activation) (T, error) {
	var zero T
	cell, err := s.cellOf(a)
	if err != nil {
		return zero, err
	}
	v := cell.value.Load()
	if v == nil {
		return zero, fmt.Errorf("%v: %w", a.Identity, errStateUnknown)
	}
	return *v, nil
}

// Set writes v, and only then keeps it. Call it in a handler of [Member.Do] or [Activation.Do], or
// in [Kind.Deactivate] with [Deactivation.Context].
//
// Write gets the values of ctx, but a client that disconnects does not cancel it. Only WriteTimeout
// and the end of the activation do.
//
// If Write fails, it may still have been applied. Set then returns an error that wraps both that
// error and [ErrOutcomeUnknown], and stops the activation, so that the next request loads the value
// again. After any other error, nothing was written: these are the errors of Get and of
// [Activation.Check], and [ErrInvalid] if two calls overlap.
func (s *State[T]) Set(ctx context.Context, a *Activation, v T) error {
	cell, err := s.cellOf(a)
	if err != nil {
		return err
	}
	if !cell.writing.CompareAndSwap(false, true) {
		return fmt.Errorf("%w: write %v: Set was called outside a turn", ErrInvalid, a.Identity)
	}
	defer cell.writing.Store(false)
	if cell.value.Load() == nil {
		return fmt.Errorf("write %v: %w", a.Identity, errStateUnknown)
	}
	if err := a.Check(); err != nil {
		return fmt.Errorf("write %v: %w", a.Identity, err)
	}
	var written *T
	defer func() { // also after a panic, which the application's middleware may recover
		cell.value.Store(written)
		if written == nil {
			a.Stop()
		}
	}()
	if err := s.write(ctx, a, v); err != nil {
		return fmt.Errorf("write %v: %w: %w", a.Identity, ErrOutcomeUnknown, err)
	}
	written = &v
	return nil
}

// write calls Write with a context that only the timeout and the end of a can cancel.
func (s *State[T]) write(ctx context.Context, a *Activation, v T) error {
	lifetime := a.Context()
	if a.state() == stateDeactivating {
		lifetime = ctx // the activation's context is already canceled
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cmp.Or(s.WriteTimeout, defaultWriteTimeout))
	defer cancel()
	stopWatch := context.AfterFunc(lifetime, cancel)
	defer stopWatch()
	return s.Write(ctx, a.Identity, a.Epoch, v)
}
