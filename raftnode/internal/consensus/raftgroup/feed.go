package raftgroup

import (
	"context"
	"slices"
	"sync"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/snapshot"
)

// feedMax is how many changes may be buffered for the reader. About that many arrive while it scans
// tens of millions of placements; with a smaller buffer it would lose them and rescan for as long
// as the load lasts. A full buffer takes about 100 MB, and beyond that the view is the cheaper
// source.
const feedMax = 1 << 19

// Feed carries state changes from Raft's FSM goroutine to one reader, without ever blocking the
// sender. The reader is notified of a gap on its first read, if it falls behind, and if the server
// installs a snapshot.
type Feed struct {
	mu      sync.Mutex
	changes [][]fsm.Change // one slice per log entry, to avoid copying as the buffer grows
	count   int            // total number of buffered changes
	view    *snapshot.View // the state after changes; nil if there is nothing to read
	index   uint64         // of the newest view that was read or is buffered
	gap     bool
	signal  chan struct{}
}

// newFeed returns a feed whose first read is a gap with the view v.
func newFeed(v *snapshot.View) *Feed {
	return &Feed{view: v, index: v.Index, gap: true, signal: make(chan struct{}, 1)}
}

// add buffers the changes that led from the view at index prev to v.
func (f *Feed) add(prev uint64, v *snapshot.View, outputs []*fsm.Output) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, out := range outputs {
		f.count += len(out.Changes)
	}
	f.gap = f.gap || f.index != prev || f.count > feedMax
	if f.gap {
		f.changes, outputs = nil, nil // the reader must resynchronize from the view
	}
	for _, out := range outputs {
		f.changes = append(f.changes, slices.Clone(out.Changes))
	}
	f.view, f.index = v, v.Index
	f.notify()
}

func (f *Feed) notify() {
	select {
	case f.signal <- struct{}{}:
	default:
	}
}

// Next waits for changes and returns them in order, grouped by log entry, with the resulting view.
// If gap is set, changes were lost: none are returned, and the caller must resynchronize from view.
// The caller owns the slices. The only error is the context's.
func (f *Feed) Next(ctx context.Context) (changes [][]fsm.Change, view *snapshot.View, gap bool, err error) {
	for {
		f.mu.Lock()
		changes, view, gap = f.changes, f.view, f.gap
		f.changes, f.count, f.view, f.gap = nil, 0, nil, false
		f.mu.Unlock()
		if view != nil {
			return changes, view, gap, nil
		}
		select {
		case <-f.signal:
		case <-ctx.Done():
			return nil, nil, false, context.Cause(ctx)
		}
	}
}
