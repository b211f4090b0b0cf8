package keywork

import (
	"context"
	"sync"
)

// This file starts what a host does in the background.

// Run sweeps the member's kinds when they need it, and keeps the cluster informed of their tables, until ctx is done.
// Call it once [Host.CheckTables] has succeeded, because it writes to the tables.
func (h *Host) Run(ctx context.Context) {
	var tasks sync.WaitGroup
	for name, kind := range h.config.Kinds {
		tasks.Go(func() { h.announceLostWrites(ctx, name) })
		if kind.Marks != nil {
			tasks.Go(func() { h.recordTableLater(ctx, name) })
		}
		if kind.Table != nil {
			tasks.Go(func() { h.sweepKind(ctx, name) })
			tasks.Go(func() { h.keepStamp(ctx, name) })
		}
	}
	tasks.Wait()
	h.flushLostWrites() // the process may be about to exit
}

// kindSignals wake the tasks of one kind.
type kindSignals struct {
	lostWrites signal // the cluster must get a report
	wentBack   signal // the table may have gone back in time, so the kind needs a new sweep
	alarmMoved signal // the table needs a new stamp
	unrecorded signal // the cluster could not record the table's ID
}

func newKindSignals() kindSignals {
	return kindSignals{make(signal, 1), make(signal, 1), make(signal, 1), make(signal, 1)}
}

// signal is a flag for which one task waits. To raise a nil signal does nothing.
type signal chan struct{}

// raise sets the flag, and does not block.
func (s signal) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// wait waits for the flag, and clears it. It returns false if ctx is done first.
func (s signal) wait(ctx context.Context) bool {
	select {
	case <-s:
		return true
	case <-ctx.Done():
		return false
	}
}
