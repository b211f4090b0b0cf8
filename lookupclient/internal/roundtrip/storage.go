package roundtrip

import "reflect"

// Storage describes what package sqlstate has put into a State, which the application may replace.
type Storage[T any] struct {
	// Claim is the original function.
	Claim any
}

// Attach gives a *lookupclient.State[T] its *Storage[T]. Package lookupclient sets it.
var Attach func(state, storage any)

// HasClaim reports whether f is the storage's own function, and no wrapper. s may be nil.
func (s *Storage[T]) HasClaim(f any) bool { return s != nil && haveSameCode(s.Claim, f) }

func haveSameCode(f, g any) bool { return reflect.ValueOf(f).Pointer() == reflect.ValueOf(g).Pointer() }
