package roundtrip

import (
	"context"
	"reflect"
	"sync/atomic"
)

// Storage describes what package sqlstate has put into a State, which the application may replace.
type Storage[T any] struct {
	// Claim and Write are the original functions.
	Claim, Write any
	// Preview reports whether v can be stored, and its size. With decodes, it also returns the value
	// that replaces v after a write, if any does.
	Preview func(v T, decodes bool) (loaded *T, size int, ok bool)
}

// Attach gives a *lookupclient.State[T] its *Storage[T]. Package lookupclient sets it.
var Attach func(state, storage any)

type storageKey[T any] struct{}

// Discover returns the context for a call of Claim. Afterwards, found returns the storage that has
// loaded the value, or nil. That works in a State that the application has built from another's functions.
func Discover[T any](ctx context.Context) (_ context.Context, found func() *Storage[T]) {
	var storage atomic.Pointer[Storage[T]]
	return context.WithValue(ctx, storageKey[T]{}, &storage), storage.Load
}

// Announce reports s to the call of [Discover] that ctx comes from, if any.
func (s *Storage[T]) Announce(ctx context.Context) {
	if found, ok := ctx.Value(storageKey[T]{}).(*atomic.Pointer[Storage[T]]); ok {
		found.Store(s)
	}
}

// HasClaim reports whether f is the storage's own function, and no wrapper. s may be nil.
func (s *Storage[T]) HasClaim(f any) bool { return s != nil && haveSameCode(s.Claim, f) }

// HasWrite is like HasClaim.
func (s *Storage[T]) HasWrite(f any) bool { return s != nil && haveSameCode(s.Write, f) }

func haveSameCode(f, g any) bool { return reflect.ValueOf(f).Pointer() == reflect.ValueOf(g).Pointer() }
