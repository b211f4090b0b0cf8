package lookupclient

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

const (
	// probeAfter is how long a call may be in flight before its server is probed. It is also the
	// interval between probes.
	probeAfter = time.Second
	// probeTimeout is how long a probe may take before calls fail over to another server. A server
	// responds to probes from memory, and nearly all round trips are shorter than this.
	probeTimeout = time.Second
	// deadConnTimeout is how long a probe may take before the connection is closed. With a shorter
	// timeout, a temporarily slow link would repeatedly lose its calls in flight.
	deadConnTimeout = 4 * time.Second
	// probedService is the health service that reports whether a server is in contact with a
	// leader.
	probedService = "ready"
)

// prober sends health checks to servers that have slow calls or are marked unhealthy.
//
// A machine that has vanished sends no reset, and gRPC needs ten seconds or more to notice. Without
// probes, its calls would wait that long.
type prober struct {
	ctx    context.Context // canceled when the client is closed
	cancel context.CancelFunc
	tasks  sync.WaitGroup

	mu      sync.Mutex
	closed  bool
	probing map[string]bool                  // servers with a running probe loop
	waiting map[string]map[*waitingCall]bool // calls in flight for longer than probeAfter, by server
}

// waitingCall is a slow call that is waiting for a server.
type waitingCall struct {
	ctx        context.Context
	failOver   context.CancelFunc // cancels the call; nil if it cannot fail over
	failedOver atomic.Bool        // failOver was called

	address string // the call's server, if any; guarded by the prober's mu, like done
	done    bool   // the call has finished
}

func newProber() *prober {
	p := &prober{probing: map[string]bool{}, waiting: map[string]map[*waitingCall]bool{}}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

// begin reports whether the caller should start a probe loop for address. It returns false if one
// is running.
func (p *prober) begin(address string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || p.probing[address] {
		return false
	}
	p.probing[address] = true
	p.tasks.Add(1)
	return true
}

// waitForNext waits until the next probe is due. If no call is waiting for the server, it
// unregisters the probe loop and returns false.
func (p *prober) waitForNext(address string) bool {
	if p.hasWaiters(address) {
		select {
		case <-time.After(probeAfter):
		case <-p.ctx.Done():
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.waiting[address]) > 0 && !p.closed {
		return true
	}
	delete(p.probing, address)
	p.tasks.Done()
	return false
}

// hasWaiters reports whether any call is waiting for the server.
func (p *prober) hasWaiters(address string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.waiting[address]) > 0 && !p.closed
}

// addWaiter registers w as waiting for address, instead of its previous server.
func (p *prober) addWaiter(address string, w *waitingCall) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w.done || w.address == address {
		return
	}
	p.removeLocked(w)
	w.address = address
	if p.waiting[address] == nil {
		p.waiting[address] = map[*waitingCall]bool{}
	}
	p.waiting[address][w] = true
}

// finishWaiter unregisters a finished call.
func (p *prober) finishWaiter(w *waitingCall) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removeLocked(w)
	w.done = true
}

// removeLocked removes w from its server's waiting calls. The caller holds mu.
func (p *prober) removeLocked(w *waitingCall) {
	if delete(p.waiting[w.address], w); len(p.waiting[w.address]) == 0 {
		delete(p.waiting, w.address)
	}
}

// failOver cancels the calls that are waiting for address and can be retried on another server.
func (p *prober) failOver(address string) {
	p.mu.Lock()
	waiting := slices.Collect(maps.Keys(p.waiting[address]))
	p.mu.Unlock()
	for _, w := range waiting {
		if w.failOver != nil {
			w.failedOver.Store(true)
			w.failOver()
		}
	}
}

// close cancels all probes, and waits for them.
func (p *prober) close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.cancel()
	p.tasks.Wait()
}

// watchCall probes the server of a slow call for as long as the call waits. It follows the call if
// gRPC moves it to another server, which gRPC does when it could not send it.
func (c *Conn) watchCall(w *waitingCall, r *route) {
	follow := func() {
		if address := r.Server(); address != "" { // otherwise it is still waiting for a connection
			c.prober.addWaiter(address, w)
			c.probe(address)
		}
	}
	r.onPick.Store(&follow)
	context.AfterFunc(w.ctx, func() { c.prober.finishWaiter(w) })
	follow()
}

// probe starts a probe loop for a server. The loop sends one probe, and continues while calls are
// waiting.
func (c *Conn) probe(address string) {
	if c.conns.newest(address) == nil || !c.prober.begin(address) {
		return // never connected, or already being probed
	}
	go func() {
		for again := true; again; again = c.prober.waitForNext(address) {
			c.probeOnce(address)
		}
	}()
}

// probeOnce sends one health check to a server. If the server is not ready, or sends no response of
// any kind within probeTimeout, its calls fail over. If it sends none within deadConnTimeout, its
// connection is closed. gRPC then reconnects, and the waiting calls are retried.
func (c *Conn) probeOnce(address string) {
	conn, responses := c.conns.newest(address), c.stats.responseCount(address)
	type result struct {
		ready bool
		err   error
	}
	done := make(chan result, 1)
	go func() { // runs for at most deadConnTimeout
		ready, err := c.checkReady(&route{only: address}, deadConnTimeout)
		done <- result{ready, err}
	}()
	for {
		select {
		case x := <-done:
			switch code := status.Code(x.err); {
			case code == codes.DeadlineExceeded:
				if c.stats.responseCount(address) == responses { // otherwise it is slow, but alive
					_ = conn.Close()
				}
			// the connection or the client is already closed
			case code == codes.Unavailable, code == codes.Canceled:
			default:
				if c.stats.ObserveResponse(address, x.ready); !x.ready {
					c.avoidServer(address)
				}
			}
			return
		case <-time.After(probeTimeout):
			if c.stats.responseCount(address) == responses {
				c.avoidServer(address)
			}
		}
	}
}

// avoidServer marks a server as unhealthy, and makes its waiting calls fail over if another server
// is ready.
func (c *Conn) avoidServer(address string) {
	c.stats.MarkUnhealthy(address)
	if !c.prober.hasWaiters(address) {
		return
	}
	if ready, err := c.checkReady(&route{Stats: c.stats, Avoid: address}, probeTimeout); ready && err == nil {
		c.prober.failOver(address)
	}
}

// checkReady sends a health check along r. A server counts as ready unless it responds NOT_SERVING.
// The error is non-nil only if no response arrived.
func (c *Conn) checkReady(r *route, timeout time.Duration) (bool, error) {
	ctx, cancel := context.WithTimeout(r.Context(c.prober.ctx), timeout)
	defer cancel()
	resp, err := healthpb.NewHealthClient(c.cc).Check(ctx, &healthpb.HealthCheckRequest{Service: probedService})
	switch status.Code(err) {
	case codes.DeadlineExceeded, codes.Unavailable, codes.Canceled:
		return false, err
	}
	return err != nil || resp.Status != healthpb.HealthCheckResponse_NOT_SERVING, nil
}
