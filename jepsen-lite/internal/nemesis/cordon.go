package nemesis

import (
	"context"
	"fmt"
)

// Cordoner is a [World] that supports the fault [Cordon].
type Cordoner interface {
	// Cordon cordons or uncordons a member. It does nothing if the member has ended.
	Cordon(ctx context.Context, name string, on bool) error
}

// beginCordon cordons the targets until End.
func beginCordon(ctx context.Context, w World, targets []string) (*Begun, error) {
	c, ok := w.(Cordoner)
	if !ok {
		return nil, fmt.Errorf("%T does not support the fault %s", w, Cordon)
	}
	set := func(ctx context.Context, on bool) error {
		return forEach(targets, func(name string) error { return c.Cordon(ctx, name, on) })(ctx)
	}
	return &Begun{Targets: targets, Detail: "cordoned", End: func(ctx context.Context) error { return set(ctx, false) }}, set(ctx, true)
}
