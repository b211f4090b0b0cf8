package leader

import (
	"context"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/leader/offer"
)

// The driver proposes only through its offer tracker, so that no command of its own overtakes an offer.

// proposeEach proposes one command for each item, and returns their outcomes.
func proposeEach[T any](ctx context.Context, b *offer.Tracker, items []T, body func(T) fsm.Body) []raftgroup.Outcome {
	commands := make([]fsm.Command, len(items))
	for i, item := range items {
		commands[i].Body = body(item)
	}
	return b.Propose(ctx, commands...)
}

// proposeAll is like proposeEach for items that are commands.
func proposeAll(ctx context.Context, b *offer.Tracker, commands ...fsm.Body) []raftgroup.Outcome {
	return proposeEach(ctx, b, commands, func(body fsm.Body) fsm.Body { return body })
}
