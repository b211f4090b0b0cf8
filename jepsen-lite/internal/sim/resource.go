package sim

import (
	"context"
	"errors"
	"sync"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
)

// beginHold records that an owner considers itself the holder of h from now until end is called
// with the hold's context. In virtual time these timestamps are exact.
func (w *world) beginHold(h history.Hold) (end func(ctx context.Context)) {
	h.From = w.journal.now()
	return func(ctx context.Context) {
		h.To, h.Ended, h.Why = w.journal.now(), true, "released"
		if errors.Is(context.Cause(ctx), lookupclient.ErrLeaseLost) {
			h.Why = history.Lost
		}
		w.journal.Record(history.Event{Hold: &h})
	}
}

// fencedResource is the storage behind each identity and lock. It rejects a write whose epoch is
// lower than one that it has seen.
type fencedResource struct {
	mu   sync.Mutex
	seen map[string]uint64
}

// write records a write by an owner that has just checked its lease. A rejected write is a
// violation, because no virtual time passes between the check and the write.
func (g *fencedResource) write(w *world, identity, writer string, epoch uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.seen == nil {
		g.seen = map[string]uint64{}
	}
	accepted := epoch >= g.seen[identity]
	if !accepted {
		w.violation("%s wrote to %s with epoch %d after a write with epoch %d", writer, identity, epoch, g.seen[identity])
	}
	g.seen[identity] = max(g.seen[identity], epoch)
	w.journal.Record(history.Event{Write: &history.Write{Resource: identity, Writer: writer, Token: epoch, Accepted: accepted}})
}
