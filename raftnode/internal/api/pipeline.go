package api

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/access"
	"github.com/berth/berth/raftnode/internal/apimsg"
	"github.com/berth/berth/raftnode/internal/forward"
	"github.com/berth/berth/raftnode/internal/intake"
	"github.com/berth/berth/raftnode/internal/serving"
	"github.com/berth/berth/raftnode/internal/worker"
	"github.com/berth/berth/snapshot"
)

// pipelineCallsMax is how many calls of one pipeline may be in flight. The server declines more.
const pipelineCallsMax = 1 << 16

// CallObserver is told that n calls on a pipeline have had the same result and duration.
type CallObserver func(method string, err error, took time.Duration, n int)

// RegisterPipeline adds the Pipeline service to a gRPC server for clients. Its calls bypass the
// unary interceptors, so guard is there to log their refusals, and observe to count them.
func (s *Server) RegisterPipeline(to grpc.ServiceRegistrar, guard *access.Guard, observe CallObserver) {
	apiv1.RegisterPipelineServer(intake.Registrar{ServiceRegistrar: to, Memory: &s.memory}, &pipelineService{server: s, guard: guard, observe: observe, workers: worker.NewPool(s.Stopping)})
}

type pipelineService struct {
	apiv1.UnimplementedPipelineServer
	server  *Server
	guard   *access.Guard
	observe CallObserver
	workers *worker.Pool // runs the write batches
}

// pipeline is the server's end of one stream.
//
// A call takes one of three paths. A lookup that the read lease covers is served by the goroutine
// that receives it. Writes that arrive together form a [writeBatch], which one goroutine proposes
// and waits for. Any other call, and any write that needs more than the common steps, gets its own
// goroutine and runs like a unary call.
type pipeline struct {
	*pipelineService
	stream grpc.BidiStreamingServer[apiv1.CallBatch, apiv1.ResultBatch]
	ctx    context.Context // canceled if the stream breaks
	tasks  sync.WaitGroup  // write batches and detached calls

	mu       sync.Mutex               // guards stopping and calls
	stopping bool                     // no more calls are started
	calls    map[uint64]*pipelineCall // started, and the result is not sent yet

	sendMu   sync.Mutex // guards stream.Send and finished; acquired before mu
	finished bool       // the handler has returned
}

// Exchange serves one stream.
func (s *pipelineService) Exchange(stream grpc.BidiStreamingServer[apiv1.CallBatch, apiv1.ResultBatch]) error {
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	p := &pipeline{pipelineService: s, stream: stream, ctx: ctx, calls: map[uint64]*pipelineCall{}}
	p.send(&apiv1.ResultBatch{})
	received := make(chan error, 1)
	go func() { received <- p.receive() }() // ends with the stream
	var err error
	select {
	case err = <-received:
	case <-s.server.Stopping:
	}
	if err = apimsg.IgnoreEOF(err); err != nil {
		cancel()
	}
	// Invariant: the stream ends with status OK only after every started call has sent its result.
	p.mu.Lock()
	p.stopping = true
	p.mu.Unlock()
	p.tasks.Wait()
	p.sendMu.Lock()
	defer p.sendMu.Unlock()
	p.finished = true
	return apimsg.AsStatus(err)
}

// send blocks while the client does not read. That stops new calls too, at pipelineCallsMax.
func (p *pipeline) send(m *apiv1.ResultBatch) {
	p.sendMu.Lock()
	defer p.sendMu.Unlock()
	if !p.finished {
		_ = p.stream.Send(m) // after an error the stream is broken, and receive fails
	}
}

func (p *pipeline) receive() error {
	for {
		batch := &apiv1.CallBatch{}
		cost, err := intake.Receive(p.stream, batch)
		if err != nil {
			return err
		}
		arrived := time.Now()
		if rest, leased := p.serveLeased(p.authorize(batch.Calls, arrived), arrived); len(rest) > 0 {
			if err := p.start(rest, arrived, cost, leased); err != nil {
				return err
			}
		}
		p.cancel(batch.Cancel)
	}
}

// leasedIdentity returns the identity of a call that a read lease can serve if it is settled.
func leasedIdentity(c *apiv1.Call) (id placement.Identity, ok bool) {
	if r := c.Lookup; r != nil {
		leased := r.Level == apiv1.Level_UNSPECIFIED || r.Level == apiv1.Level_LEASED
		id, ok = placement.Identity{Kind: r.Kind, Key: r.Key}, leased && !r.Explain && r.MinIndex == 0 && r.MaxStaleness == nil
	} else if looksUpFirst(c.Place) {
		id, ok = placement.Identity{Kind: c.Place.Kind, Key: c.Place.Key}, true
	}
	return id, ok && id.Validate() == nil
}

// serveLeased responds to the calls that the read lease covers, and returns the others. leased
// reports whether it has looked up every call that asks for that.
func (p *pipeline) serveLeased(calls []*apiv1.Call, arrived time.Time) (rest []*apiv1.Call, leased bool) {
	var reads []*apiv1.Call
	var found []snapshot.Placement
	rest, leased = calls[:0], true
	for i, c := range calls {
		id, ok := leasedIdentity(c)
		if !ok || p.maySample(c) {
			rest, leased = append(rest, c), leased && !ok
			continue
		}
		if reads == nil {
			reads, found = make([]*apiv1.Call, 0, len(calls)-i), make([]snapshot.Placement, 0, len(calls)-i)
		}
		reads, found = append(reads, c), append(found, snapshot.Placement{Identity: id})
	}
	if len(reads) == 0 {
		return rest, leased
	}
	v, l, now := p.server.Backend.Leased()
	if l == nil {
		return append(rest, reads...), false
	}
	v.LookupBatch(found)
	settled, places := newSettledResults(len(reads)), 0
	for i, c := range reads {
		if found[i].Entry.Phase != placement.Settled { // rule H3
			rest = append(rest, c)
			continue
		}
		settled.add(c.Id, found[i].Entry, found[i].Owner, false)
		if c.Lookup == nil {
			places++
		}
		p.server.Backend.CountLookup(serving.ByLease)
	}
	if n := len(settled.message.Ids); n > 0 {
		took := time.Since(arrived)
		p.observe(lookupMethod.name, nil, took, n-places)
		p.observe(placeMethod.name, nil, took, places)
		read := p.server.lookupReadInfo(p.ctx, readResult{view: v, level: apiv1.Level_LEASED, lease: l, now: now})
		p.send(&apiv1.ResultBatch{Settled: settled.message, Read: read})
	}
	return rest, leased
}

// start starts the calls of one message, whose decoded form takes cost bytes. lookedUp indicates
// that the Place calls that look up first have done so.
func (p *pipeline) start(messages []*apiv1.Call, arrived time.Time, cost int, lookedUp bool) error {
	charge := &messageCharge{CallReservation: p.server.memory.ReserveCall(p.ctx)}
	overBudget := charge.GrowTo(cost) != nil
	charge.calls.Store(1)
	defer charge.release()
	calls := make([]pipelineCall, len(messages))
	var declined []*apiv1.CallResult
	var batches []*writeBatch
	var err error

	p.mu.Lock()
	for i, m := range messages {
		c := &calls[i]
		c.init(m, arrived, charge)
		if p.calls[m.Id] != nil {
			err = apimsg.Invalid("call ID %d is already in use on this stream", m.Id)
			break
		}
		if c.method == nil || overBudget || p.stopping || len(p.calls) >= pipelineCallsMax {
			declined = append(declined, &apiv1.CallResult{Id: m.Id, Declined: true})
			continue
		}
		p.calls[m.Id] = c
		charge.calls.Add(1)
		p.startSpan(c)
		if c.batchable() && (lookedUp || !looksUpFirst(m.Place)) {
			batches = addToBatch(batches, p, c)
		} else {
			p.detach(c, nil)
		}
	}
	for _, b := range batches {
		p.tasks.Add(1)
		p.workers.Go(func() {
			defer p.tasks.Done()
			b.run()
		})
	}
	p.mu.Unlock()

	if len(declined) > 0 {
		p.send(&apiv1.ResultBatch{Results: declined})
	}
	return err
}

// messageCharge is the part of the byte budget that a message holds until its last call finishes.
type messageCharge struct {
	intake.CallReservation
	calls atomic.Int32
}

func (m *messageCharge) release() {
	if m.calls.Add(-1) == 0 {
		m.Release()
	}
}

func (p *pipeline) cancel(ids []uint64) {
	if len(ids) == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, id := range ids {
		if c := p.calls[id]; c != nil {
			c.canceled.Store(true)
			if c.cancel != nil {
				c.cancel()
			}
		}
	}
}

// attempt is one attempt to serve a call.
type attempt func(ctx context.Context) (any, error)

// detach runs a call on its own goroutine. If a batch has begun the call's first attempt, resume
// finishes that attempt. Otherwise it is nil.
func (p *pipeline) detach(c *pipelineCall, resume attempt) {
	p.tasks.Go(func() {
		ctx, cancel := p.callContext(c)
		defer cancel()
		resp, err := p.run(ctx, c, resume)
		serving.EndSpan(c.span, err)
		p.respond(&apiv1.ResultBatch{Results: []*apiv1.CallResult{c.result(resp, err)}}, err, c)
	})
}

// callContext returns a context like that of a unary call.
func (p *pipeline) callContext(c *pipelineCall) (ctx context.Context, cancel context.CancelFunc) {
	ctx = p.ctx
	if c.span != nil {
		ctx = trace.ContextWithSpan(ctx, c.span)
	}
	if c.timeout == 0 {
		ctx, cancel = context.WithCancel(ctx)
	} else {
		ctx, cancel = context.WithDeadline(ctx, c.arrived.Add(c.timeout))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	c.cancel = cancel
	if c.canceled.Load() {
		cancel()
	}
	return ctx, cancel
}

func (p *pipeline) run(ctx context.Context, c *pipelineCall, resume attempt) (any, error) {
	handler := func(ctx context.Context, req any) (any, error) { return c.method.handle(p.server, ctx, req) }
	if resume == nil {
		return serving.Describe(ctx, c.request, nil, func(ctx context.Context, req any) (any, error) {
			return p.server.route(ctx, c.method.name, req, handler)
		})
	}
	// The budget counts from the call's arrival, as if it had run here from the start.
	ctx = serving.WithCallerDeadline(ctx, c.arrived.Add(c.timeout))
	ctx, cancel := context.WithDeadline(ctx, c.arrived.Add(c.budget()))
	defer cancel()
	call := &forward.Call{Server: p.server.Base, Method: c.method.name, Request: c.request, Handler: handler, IsWrite: true}
	resumed := false
	return call.Retry(ctx, func(ctx context.Context) (any, error) {
		if resumed {
			return call.Attempt(ctx)
		}
		resumed = true
		resp, err := resume(ctx)
		return resp, apimsg.AsStatus(err)
	})
}

// respond sends the message with the results of calls. They have one method, arrived together, and
// all ended with err.
func (p *pipeline) respond(m *apiv1.ResultBatch, err error, calls ...*pipelineCall) {
	p.observe(calls[0].method.name, err, time.Since(calls[0].arrived), len(calls))
	p.guard.Refused(p.ctx, calls[0].method.name, err)
	// The calls count as in flight until it is their turn to be sent, but not longer: the client may
	// reuse an ID as soon as it has the result.
	p.sendMu.Lock()
	defer p.sendMu.Unlock()
	p.mu.Lock()
	for _, c := range calls {
		delete(p.calls, c.message.Id)
		c.charge.release()
	}
	p.mu.Unlock()
	_ = p.stream.Send(m) // see send
}

// maySample reports whether the server may trace a call.
func (p *pipeline) maySample(c *apiv1.Call) bool { return p.server.Tracer != nil && !c.Untraced }

// startSpan gives a call the span that it would have as a unary call, if it is sampled.
func (p *pipeline) startSpan(c *pipelineCall) {
	if !p.maySample(c.message) {
		return
	}
	_, span := p.server.Tracer.Start(p.ctx, c.method.name[1:], trace.WithSpanKind(trace.SpanKindServer))
	if span.IsRecording() {
		c.span = span
	}
}
