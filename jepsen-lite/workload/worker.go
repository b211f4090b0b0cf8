package workload

import (
	"context"
	"slices"
	"time"

	"github.com/berth/berth/jepsen-lite/history"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// asker is one of the Clients. What belongs to it belongs to its goroutine.
type asker struct {
	*Clients
	*Caller
	pool identities
}

// The time that operations may take. A change may have to wait for the lease of a member that is dead.
const (
	lookupTimeout = 1500 * time.Millisecond
	changeTimeout = 4 * time.Second
)

// of has it ask by a client: one of the server that is named, or of all.
func (a *asker) of(c *lookupclient.Client, server string) *asker {
	a.API, a.Server = apiv1.NewPlacementsClient(c.Conn()), server
	return a
}

func (a *asker) run(ctx context.Context) {
	for ctx.Err() == nil {
		a.once(ctx, a.identity(a.pool.take(a.Random.IntN)), a.next())
		a.rest(ctx)
	}
}

// rest waits until the next operation.
func (a *asker) rest(ctx context.Context) {
	pause(ctx, time.Duration(a.Random.ExpFloat64()*float64(a.config.Every)))
}

func (w *Clients) identity(key string) placement.Identity {
	return placement.Identity{Kind: w.config.Kind, Key: key}
}

// next draws what to do. Every other operation is one that is owed, while any is.
func (a *asker) next() history.F {
	drawn := DrawOperation(a.Random)
	if a.Random.IntN(2) == 0 {
		return drawn
	}
	owed := slices.DeleteFunc(a.journal.Owed(), func(f history.F) bool {
		return !slices.Contains([]history.F{history.Lookup, history.Place, history.Remove, history.Move}, f) // others are for others
	})
	if len(owed) == 0 {
		return drawn
	}
	return owed[a.Random.IntN(len(owed))]
}

// once asks for one thing. An operation that has begun is not broken off by the end of ctx: its outcome would be unknown.
func (a *asker) once(ctx context.Context, id placement.Identity, f history.F) {
	timeout := changeTimeout
	if f == history.Lookup {
		timeout = lookupTimeout
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	switch f {
	case history.Lookup:
		_ = a.Lookup(ctx, id) // what came of it is in the history
	case history.Place:
		_, _ = a.Place(ctx, id)
	case history.Remove:
		a.Remove(ctx, id)
	case history.Move:
		a.Move(ctx, id, a.config.Members[a.Random.IntN(len(a.config.Members))])
	}
}
