package nemesis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/switchnet"
)

// This file has the faults that make two leaders overlap. A leader that is only partitioned steps down
// about when its successor starts. If its incoming traffic is late, it steps down that much later.

// The delays suit an election timeout of 500 ms.
const (
	// heartbeatWait is longer than the interval between two heartbeats.
	heartbeatWait = 120 * time.Millisecond
	// cutLag and that interval must fit into an election timeout, or the leader steps down too early.
	cutLag = 400 * time.Millisecond
	// transferLag must fit into it twice, or the transfer times out.
	transferLag = 200 * time.Millisecond
)

// beginLagCut delays the followers' last responses to the leader, and partitions the leader while they
// are in flight.
func beginLagCut(ctx context.Context, w World, leader string) (*Begun, error) {
	undoLag, lagErr := w.Degrade(func(_, to string, l *switchnet.Link) {
		if to == leader {
			l.Delay += cutLag
		}
	})
	ctxtime.Sleep(ctx, heartbeatWait)
	// Both directions are cut, because the successor's request for a vote would depose the leader.
	undoCut, cutErr := w.Degrade(isolate([]string{leader}).change)
	return &Begun{
		Targets: []string{leader},
		Detail:  fmt.Sprintf("incoming traffic delayed by %v, then partitioned", cutLag),
		End:     func(context.Context) error { return errors.Join(undoLag(), undoCut()) },
	}, errors.Join(lagErr, cutErr)
}

// beginLagTransfer delays the traffic to the leader. Do then transfers its leadership.
//
// The other servers cannot reach the leader's ports, so it does not get its successor's request for a
// vote. That also makes them replace it if the transfer fails.
func beginLagTransfer(w World, s Step, leader string) (*Begun, error) {
	servers := w.Servers()
	undo, err := w.Degrade(func(from, to string, l *switchnet.Link) {
		if to == leader {
			l.Delay += transferLag
			l.PortsClosed = l.PortsClosed || slices.Contains(servers, from)
		}
	})
	return &Begun{
		Targets: []string{leader},
		Detail:  fmt.Sprintf("incoming traffic delayed by %v and ports closed to the servers, then a transfer", transferLag),
		Do: func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, s.Lasts)
			defer cancel()
			_ = w.Transfer(ctx) // the leader does not learn who succeeds it, so the history decides
			return nil
		},
		End: func(context.Context) error { return undo() },
	}, err
}
