package fence

import (
	"sync"

	"github.com/berth/berth/placement"
)

// Store holds one fenced value per resource, in memory. It is safe for concurrent use. It does not
// copy values, so a caller must not modify what a value refers to after Claim or Write.
//
// To claim and load another resource in Go, such as a file, read it inside [Guard.Do].
type Store[T any] struct {
	guards *Guards
	values sync.Map // resource name to *T, accessed under the resource's guard
}

// NewStore returns a store for at most limit resources, like [NewGuards].
func NewStore[T any](limit int) *Store[T] { return &Store[T]{guards: NewGuards(limit)} }

// Claim records the token and returns the resource's value in one step. No write with a smaller
// token succeeds afterwards. The value is the zero value if the resource was never written. Claim
// returns a [*StaleError], [ErrNoToken] or [ErrFull].
func (s *Store[T]) Claim(resource string, token placement.Epoch) (value T, err error) {
	err = s.guards.Do(resource, token, func() error {
		if v, ok := s.values.Load(resource); ok {
			value = *v.(*T)
		}
		return nil
	})
	return value, err
}

// Write replaces the resource's value, unless the token is stale. It returns the same errors as
// [Store.Claim].
func (s *Store[T]) Write(resource string, token placement.Epoch, value T) error {
	return s.guards.Do(resource, token, func() error {
		s.values.Store(resource, &value)
		return nil
	})
}
