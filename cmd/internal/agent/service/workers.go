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
	// searchRounds is the number of rounds in the search for several workers. One worker can accept many
	// connections in a row, so a single round could miss the others.
	searchRounds = 6
	// busyRounds limits the rounds in the search for any worker, to about 2 s. A busy worker can take many
	// rounds to accept a connection.
	busyRounds = 100
	// roundConnections is the number of connections in a round. It is small, and a round is brief, because
	// an idle connection blocks a service that has only one thread.
	roundConnections = 4
	// acceptTime is how long the service gets to accept each connection.
	acceptTime = 5 * time.Millisecond
	// connectTime limits the dials of a round, which would hang if the service's backlog is full.
	connectTime = 50 * time.Millisecond
)

// Workers opens connections to the service, and finds the processes that accept them. Looking for the
// processes that have the listening socket would not work: a forked helper inherits that socket without
// accepting, and the workers of a Node.js cluster get their connections from their parent.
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

// searchOnce is one round of a search. It opens some connections, and passes the service's ends of them to
// search, which finds the processes that have those sockets.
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
