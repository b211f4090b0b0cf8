package api

import (
	"context"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/pipeline"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/raftnode/internal/peers/read"
	"github.com/berth/berth/snapshot"
)

// sharedReadTimeout is how long a batch of lookups waits for its view. A batch cannot end one
// canceled call, so the calls then wait on their own. They start again, so the timeout must cover a
// slow confirmation.
const sharedReadTimeout = read.RoundTimeout

// lookUpBatch serves pipelined lookups from one view that the leader has confirmed. It handles only
// the common results, settled and not placed. Any other lookup runs again like a unary call.
func (s *Server) lookUpBatch(ctx context.Context, b *pipeline.Batch) {
	if g := s.Backend.Group(); g == nil || !g.HasLeader() {
		b.DetachAll()
		return
	}
	ctx, cancel := context.WithTimeout(ctx, sharedReadTimeout)
	defer cancel()
	v, err := s.Backend.LookupView(ctx)
	if err != nil {
		b.DetachAll()
		return
	}

	found := make([]snapshot.Placement, len(b.Calls))
	for i, c := range b.Calls {
		if id := c.Identity(); id.Validate() == nil {
			found[i].Identity = id
		}
	}
	v.LookupBatch(found)
	for i, c := range b.Calls {
		p := &found[i]
		isValid := p.Identity != placement.Identity{}
		switch {
		case p.Entry.Phase == placement.Settled:
			b.Settled(c, p.Entry, p.Owner, false)
		case p.Entry.Phase == placement.Absent && isValid:
			b.NotPlaced(c)
		default:
			b.Detach(c, nil)
			continue
		}
		if c.LookedUp() {
			s.Backend.CountLookup(serving.NotSettled)
		}
		s.Backend.CountLookup(serving.ByLeader)
	}
	b.Flush(v)
}
