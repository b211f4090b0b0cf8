package route

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/berth/berth/lookupclient/internal/lazyctx"
	"github.com/berth/berth/placement"
)

// ChainKey is the context key for a call's chain: the epochs of the activations in which its
// callers are running, outermost first. The value is a []placement.Epoch, and must not be modified.
type ChainKey struct{}

// Chain returns the chain of a call that is made with ctx.
func Chain(ctx context.Context) []placement.Epoch {
	chain, _ := ctx.Value(ChainKey{}).([]placement.Epoch)
	return chain
}

// TurnsKey is the context key for the IDs of the turns that a call's callers hold, outermost first.
// The value is a []uint64, and must not be modified.
type TurnsKey struct{}

// Turns returns the turns that wait for a call that is made with ctx.
func Turns(ctx context.Context) []uint64 {
	turns, _ := ctx.Value(TurnsKey{}).([]uint64)
	if len(turns) == 0 || isDetached(ctx) {
		return nil
	}
	return turns
}

// isDetached reports whether ctx comes from context.WithoutCancel, which is how a handler starts a
// call that it does not wait for. Once a timeout is added, only the context's name shows that. The
// name ends at the handler's context, which has no String method.
func isDetached(ctx context.Context) bool {
	if reach, ok := ctx.(*lazyctx.Timeout); ok {
		ctx = reach.Parent
	}
	name, ok := ctx.(fmt.Stringer)
	return ok && strings.Contains(name.String(), ".WithoutCancel")
}

type hopsKey struct{}

// Scope is the context in which a request is served or forwarded. It has the request's hops,
// chain and turns, for nested calls. A pointer to it implements [context.Context].
type Scope struct {
	context.Context
	hops  int
	chain string
	turns string
}

// Enter returns the scope of the request.
func (r Route) Enter(ctx context.Context) Scope {
	return Scope{ctx, r.Hops + 1, r.Chain, r.Turns}
}

// Value implements [context.Context].
func (s *Scope) Value(key any) any {
	switch {
	case key == hopsKey{}:
		return s.hops
	case key == ChainKey{} && s.chain != "":
		return parseList[placement.Epoch](s.chain)
	case key == TurnsKey{} && s.turns != "":
		return parseList[uint64](s.turns)
	}
	return s.Context.Value(key)
}

// parseList returns up to HopsMax numbers. It skips what is not a number.
func parseList[N ~uint64](text string) (list []N) {
	for field := range strings.SplitSeq(text, ".") {
		if n, err := strconv.ParseUint(field, 10, 64); err == nil && len(list) < HopsMax {
			list = append(list, N(n))
		}
	}
	return list
}

// appendList appends prefix and the last HopsMax numbers of list, unless that is empty.
func appendList[N ~uint64](b []byte, prefix string, list []N) []byte {
	for _, n := range list[max(0, len(list)-HopsMax):] {
		b = strconv.AppendUint(append(b, prefix...), uint64(n), 10)
		prefix = "."
	}
	return b
}
