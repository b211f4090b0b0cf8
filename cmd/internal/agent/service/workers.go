package service

import (
	"context"
	"net"
	"time"

	"github.com/berth/berth/cmd/internal/connpool"
	"github.com/berth/berth/cmd/internal/proctree"
	"github.com/berth/berth/internal/ctxtime"
)

const (
	// One worker can win many connections in a row, so the search takes several rounds.
	searchRounds = 6
	// A busy worker can be too slow for many rounds. These take about 2 s.
	busyRounds = 100
	// An idle connection blocks a service with one thread, so a round is small and brief.
	roundConnections = 4
	// acceptTime is how long the service gets for each connection.
	acceptTime = 5 * time.Millisecond
	// connectTime limits a connection to a service whose backlog is full.
	connectTime = 50 * time.Millisecond
)

// Workers opens connections, and finds the processes that accept them. The listener would prove
// nothing: a forked helper inherits it, and the workers of Node.js do not have it.
func (h osHost) Workers(ctx context.Context) []int {
	search := proctree.NewWorkerSearch()
	if !search.MayFindSeveral() {
		return nil
	}
	for range searchRounds {
		h.searchOnce(ctx, search)
		if pids := search.Workers(); len(pids) > 1 {
			return pids
		}
	}
	return nil
}

func (h osHost) FindWorker(ctx context.Context) int {
	search := proctree.NewWorkerSearch()
	for round := 0; round < busyRounds && ctx.Err() == nil; round++ {
		h.searchOnce(ctx, search)
		if pids := search.Workers(); len(pids) > 0 {
			return pids[0]
		}
	}
	return 0
}

// searchOnce is one round of a search.
func (h osHost) searchOnce(ctx context.Context, search *proctree.WorkerSearch) {
	connecting, cancel := context.WithTimeout(ctx, connectTime)
	defer cancel()
	var open []net.Conn
	for range roundConnections {
		conn, err := h.dialer.Dial(connecting)
		if err != nil {
			break
		}
		defer func() { _ = conn.Close() }()
		open = append(open, conn)
		ctxtime.Wait(ctx, acceptTime)
	}
	var accepted []uint32
	for _, conn := range open {
		accepted = append(accepted, connpool.AcceptedInode(conn))
	}
	search.Add(accepted)
}
