package serving

import (
	"context"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/snapshot"
)

// AwaitEnd waits until inc has ended and all servers know that (S7). It returns false if ctx is done
// first.
func (t Leader) AwaitEnd(ctx context.Context, inc placement.Incarnation) bool {
	_, err := t.Group.Await(ctx, func(v *snapshot.View) bool {
		m := v.Incarnation(inc)
		return m == nil || (!m.State.Alive() && raftgroup.Complete(v, m.Ended))
	})
	return err == nil
}
