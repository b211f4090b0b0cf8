package stoplog

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/consensus/events"
	"github.com/berth/berth/snapshot"
)

// batchDelay is how long events wait to share a write. It is less than the time in which a busy server
// replaces all events in memory.
const batchDelay = 50 * time.Millisecond

var errGap = errors.New("the server has installed a snapshot, or the events came faster than it could write them")

// follower copies events from a ring to a log. It never delays the ring's writer.
type follower struct {
	log     *Log
	ring    *events.Ring
	onLoss  func(error)
	at      events.Reading
	batch   [256]events.Event
	pending []byte
}

// Follow records the ring's events until ctx is done. It calls onLoss whenever some are lost.
func (l *Log) Follow(ctx context.Context, ring *events.Ring, onLoss func(error)) {
	f := &follower{log: l, ring: ring, onLoss: onLoss}
	f.at, _ = ring.After(0)
	for running := true; running; {
		running = ctxtime.Wait(ctx, batchDelay)
		// Without a subscriber during that wait, commits need not be announced.
		changed, unsubscribe := ring.Subscribe(events.AllTypes)
		f.catchUp()
		f.flush()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		unsubscribe()
	}
}

// catchUp reads at most one ring of events, so that Follow ends even if they keep coming.
func (f *follower) catchUp() {
	for range events.EventsMax / len(f.batch) {
		n, _, ok := f.ring.Read(f.at, f.batch[:])
		if !ok {
			f.onLoss(errGap)
			f.at, _ = f.ring.After(0)
			continue
		}
		for i := range n {
			f.record(&f.batch[i])
			f.at++
		}
		if n < len(f.batch) {
			return
		}
	}
}

// record writes what the event at the cursor has ended.
func (f *follower) record(e *events.Event) {
	switch {
	case e.Type == events.Stopping, e.Type == events.Removed, e.Type == events.Failed:
		f.write(e)
	case e.Cut != nil:
		f.write(e.Cut)
	case e.Type == events.MemberEnded && e.Detail.Owned > 0:
		f.recordMemberEnd(*e)
	}
}

// recordMemberEnd writes a removal for each placement of the member.
func (f *follower) recordMemberEnd(e events.Event) {
	v := f.ring.View(f.at)
	if v == nil {
		f.onLoss(errGap)
		return
	}
	e.Type = events.Removed
	var start snapshot.Cursor
	v.ScanEnded(e.Incarnation, start, math.MaxInt, func(id placement.Identity, owned placement.Entry) bool {
		e.Identity, e.Epoch = id, owned.Epoch
		f.write(&e)
		return true
	})
}

func (f *follower) write(e *events.Event) {
	var message apiv1.PlacementEvent
	apimsg.SetUntimedEvent(&message, e)
	f.pending = appendLine(f.pending, &message, e.Time)
	if len(f.pending) >= bufferBytes {
		f.flush()
	}
}

func (f *follower) flush() {
	if len(f.pending) == 0 {
		return
	}
	if err := f.log.append(f.pending); err != nil {
		f.onLoss(err)
	}
	f.pending = f.pending[:0]
}
