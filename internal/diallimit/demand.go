package diallimit

import (
	"context"
	"sync"
)

// Demand records whether a request still needs a connection. net/http does not pass that on to a dial,
// so call [Demand.OnGetConn] and [Demand.OnGotConn] from the request's [net/http/httptrace] hooks.
// A dial whose context has no Demand waits for its turn, but is never dropped.
type Demand struct {
	request context.Context

	mu sync.Mutex
	// waits is a count, because a wrapper of the transport may send several requests with one context.
	waits   int
	hadConn bool
}

type demandKey struct{}

// Attach returns the context for the request. net/http gives its values to each dial.
func (d *Demand) Attach(ctx context.Context) context.Context {
	d.request = ctx
	return context.WithValue(ctx, demandKey{}, d)
}

func demandOf(ctx context.Context) *Demand {
	d, _ := ctx.Value(demandKey{}).(*Demand)
	return d
}

// OnGetConn records that the request waits for a connection.
func (d *Demand) OnGetConn() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.waits++
}

// OnGotConn records that the request has got one.
func (d *Demand) OnGotConn() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.waits = max(0, d.waits-1)
	d.hadConn = true
}

// needsConn reports whether the request may still wait for a connection. d may be nil.
func (d *Demand) needsConn() bool {
	if d == nil {
		return true
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	isServed := d.hadConn && d.waits == 0
	return !isServed && d.request.Err() == nil
}
