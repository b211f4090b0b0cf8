package private_test

import (
	"testing"
	"unsafe"

	"github.com/berth/berth/internal/private"
)

type box[T any] struct {
	boxView[T] //lint:ignore U1000 private.Of uses its promoted method
	value      T
}

type boxView[T any] = private.View[privateBox[T]]

type privateBox[T any] struct{ b *box[T] }

func (privateBox[T]) For(b *box[T]) privateBox[T] { return privateBox[T]{b} }
func (p privateBox[T]) Set(value T)               { p.b.value = value }

func TestOf_ReachesOwnerWithoutCost(t *testing.T) {
	b := &box[int64]{}
	if allocations := testing.AllocsPerRun(10, func() { private.Of(b).Set(7) }); allocations != 0 {
		t.Errorf("got %v allocations, want 0", allocations)
	}
	if b.value != 7 {
		t.Errorf("got value %d, want 7", b.value)
	}
	if size := unsafe.Sizeof(*b); size != 8 {
		t.Errorf("got size %d, want 8, the size of the value", size)
	}
}
