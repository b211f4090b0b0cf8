package workload

import (
	"context"
	"slices"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// worker is one of the simulated clients in [Clients]. Only its own goroutine uses it.
type worker struct {
	*Clients
	*Caller
	pool keyPool
}

// Operation timeouts. A change may have to wait for a dead member's lease to expire.
const (
	lookupTimeout = 1500 * time.Millisecond
	changeTimeout = 4 * time.Second
)

// connect makes the worker send its calls through c. server names the only server that c uses, or
// is empty if c may use any.
func (a *worker) connect(c *lookupclient.Client, server string) *worker {
	a.API, a.Server = apiv1.NewPlacementsClient(c.Conn()), server
	return a
}

func (a *worker) run(ctx context.Context) {
	for ctx.Err() == nil {
		a.doOperation(ctx, a.identity(a.pool.take(a.Random.IntN)), a.nextOperation())
		a.sleepBetweenOps(ctx)
	}
}

// sleepBetweenOps sleeps for an exponentially distributed time.
func (a *worker) sleepBetweenOps(ctx context.Context) {
	ctxtime.Sleep(ctx, time.Duration(a.Random.ExpFloat64()*float64(a.config.Every)))
}

func (w *Clients) identity(key string) placement.Identity {
	return placement.Identity{Kind: w.config.Kind, Key: key}
}

// nextOperation picks a random operation type. While some types have yet to succeed (see
// [Coverage.Pending]), it picks one of those half of the time.
func (a *worker) nextOperation() history.F {
	drawn := DrawOperation(a.Random)
	if a.Random.IntN(2) == 0 {
		return drawn
	}
	pending := slices.DeleteFunc(a.journal.Pending(), func(f history.F) bool {
		// Workers do not run the other types.
		return !slices.Contains([]history.F{history.Lookup, history.Place, history.Remove, history.Move}, f)
	})
	if len(pending) == 0 {
		return drawn
	}
	return pending[a.Random.IntN(len(pending))]
}

// doOperation runs one operation. Canceling ctx does not interrupt it, because its outcome would
// then be unknown.
func (a *worker) doOperation(ctx context.Context, id placement.Identity, f history.F) {
	timeout := changeTimeout
	if f == history.Lookup {
		timeout = lookupTimeout
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	switch f {
	case history.Lookup:
		_ = a.Lookup(ctx, id) // the history records the result
	case history.Place:
		_, _ = a.Place(ctx, id)
	case history.Remove:
		a.Remove(ctx, id)
	case history.Move:
		a.Move(ctx, id, a.config.Members[a.Random.IntN(len(a.config.Members))])
	}
}
