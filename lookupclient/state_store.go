package lookupclient

import (
	"context"
	"errors"
	"fmt"

	"github.com/berth/berth/lookupclient/internal/jobhook"
	"github.com/berth/berth/lookupclient/internal/roundtrip"
	"github.com/berth/berth/placement"
)

// Store holds the values of a [State], and reports what it has stored. Package sqlstate provides one.
// To trace or alter its calls, embed it in your own type, and assign that to [State.Store].
// Pass on each call's context, or one derived from it: it carries the row's jobs and messages.
//
// A wrapper may also keep a copy of the value in a second table, or under a second identity. The jobs and
// messages then stay in the identity's row in the State's own table, and the copy gets only the value.
type Store[T any] interface {
	// Claim follows the rules of [State.Claim].
	Claim(ctx context.Context, id placement.Identity, epoch placement.Epoch) (T, error)
	// Write follows the rules of [State.Write]. It also returns the value that Claim would now return. The
	// State keeps that value instead of v, so that this owner and the next have the same one.
	Write(ctx context.Context, id placement.Identity, epoch placement.Epoch, v T) (stored T, err error)
	// Preview returns what Write would return for v, and the stored size in bytes, without any I/O.
	// [State.Batch] calls Preview between two changes, so that the second sees what a write would have left.
	// If Preview fails, the change that has produced v gets a write of its own. A State also calls Preview
	// to learn whether a write would keep the data of an unexported field.
	Preview(v T) (stored T, size int, err error)
	// ID identifies the stored data, or is empty. A copy of that data has the same ID. A member announces the
	// ID as the value of a label, and [Client.Join] fails if the other members of a kind have another ID,
	// because they would then use different databases.
	ID() string
	// Check returns an error if this process can no longer reach the storage. It is the default health check
	// of a service, which calls it once a second.
	Check(ctx context.Context) error
}

func (s *State[T]) validate() error {
	switch {
	case s.Store != nil && (s.Claim != nil || s.Write != nil):
		return errors.New("the State has both a Store and Claim or Write")
	case s.Store == nil && (s.Claim == nil || s.Write == nil):
		return errors.New("the State needs a Store, or both Claim and Write")
	case s.hasJobs() && s.Store == nil:
		return jobhook.ErrUnbound
	case s.hasJobs() && s.handlers.err != nil:
		return s.handlers.err
	}
	isInRange := s.WriteTimeout >= writeTimeoutMin && s.WriteTimeout <= writeTimeoutMax
	if s.WriteTimeout != 0 && !isInRange {
		const format = "invalid WriteTimeout %v: must be zero, or between %v and %v"
		return fmt.Errorf(format, s.WriteTimeout, writeTimeoutMin, writeTimeoutMax)
	}
	return nil
}

// store returns the Store of a valid State, or an adapter for its Claim and Write.
func (s *State[T]) store() Store[T] {
	if s.Store != nil {
		return s.Store
	}
	return funcStore[T]{s}
}

func (s *State[T]) hasJobs() bool { return s.handlers != nil }

func (s *State[T]) storeID() string { return s.store().ID() }

func (s *State[T]) scanner() jobhook.Scanner { return s.scans }

func (s *State[T]) storeCheck() func(context.Context) error {
	if s.Store == nil {
		return nil
	}
	return s.Store.Check
}

// funcStore is the Store of a State that has the functions Claim and Write. It assumes that Write stores the
// whole value.
type funcStore[T any] struct{ state *State[T] }

func (f funcStore[T]) Claim(ctx context.Context, id placement.Identity, epoch placement.Epoch) (T, error) {
	return f.state.Claim(ctx, id, epoch)
}

func (f funcStore[T]) Write(ctx context.Context, id placement.Identity, epoch placement.Epoch, v T) (T, error) {
	return v, f.state.Write(ctx, id, epoch, v)
}

func (funcStore[T]) Preview(v T) (stored T, size int, err error) { return v, 0, nil }

func (funcStore[T]) ID() string { return "" }

func (funcStore[T]) Check(context.Context) error { return nil }

// valueToKeep returns the value that stays in memory after a write or a preview. written is the result of the
// change, and stored is what the Store has returned for it, which may lack data such as unexported fields.
func (s *State[T]) valueToKeep(a *Activation, written, stored T) T {
	// No store can return a function. So if the value contains one, and there is no Prepare to set it again,
	// the stored value would be unusable.
	if s.KeepWritten || (s.Prepare == nil && roundtrip.HoldsFunction(written)) {
		stored = written
	}
	if s.Prepare != nil {
		s.Prepare(a.Identity, &stored)
	}
	return stored
}

// warnOfDroppedData logs a warning if a write has dropped data: written contains it, and kept does not. The
// comparison is costly, so it ends with the first warning for the kind.
func (c *stateCell[T]) warnOfDroppedData(written, kept T) {
	keepsAll := c.state.Store == nil || c.state.KeepWritten
	if keepsAll || c.kind.warnedOfDroppedData.Load() {
		return
	}
	if path, found := roundtrip.Dropped(written, kept); found && !c.kind.warnedOfDroppedData.Swap(true) {
		const message = "a write has dropped data that JSON does not store; to keep it in memory, set State.KeepWritten"
		id := c.activation.Identity
		c.kind.logger().Warn(message, "kind", id.Kind, "identity", id.String(), "data", path)
	}
}
