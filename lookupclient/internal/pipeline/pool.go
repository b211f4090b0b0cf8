// Package pipeline is the client's end of the Pipeline service. It sends the calls of many
// goroutines to a server on one stream, and hands each its result.
//
// A batch is whatever was queued while the previous one was being sent, so no call waits for a
// timer. Its calls with the same method and options form a group, which is sent in a compact form
// if the server accepts that.
//
// The package makes single attempts only. It never retries, and it accepts no call until the
// server has confirmed the stream. The caller makes a unary call instead.
package pipeline

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/berth/berth/lookupclient/apiv1"
)

// reopenDelay is how long the pool waits before it opens another stream to a server whose stream failed.
const reopenDelay = time.Second

// Transport is a gRPC stream to a server.
type Transport = grpc.BidiStreamingClient[apiv1.CallBatch, apiv1.ResultBatch]

// Config connects a [Pool] to its client.
type Config struct {
	// Open opens a stream to a server and returns it with its first message. The stream must end with ctx.
	Open func(ctx context.Context, address string) (Transport, *apiv1.ResultBatch, error)
	// Observe is called for each message from a server, before its results are delivered.
	Observe func(address string, batch *apiv1.ResultBatch)
	// Untraced tells the servers not to sample the calls.
	Untraced bool
}

// Pool holds at most one stream to each server. It is safe for concurrent use.
type Pool struct {
	config Config
	ctx    context.Context
	cancel context.CancelFunc
	tasks  sync.WaitGroup
	idle   sync.Pool // of *Call. It is not global, because a channel cannot leave its synctest bubble.

	mu      sync.RWMutex
	streams map[string]*stream // by address, including those that are opening or failed recently
}

// NewPool returns a pool without streams.
func NewPool(c Config) *Pool {
	p := &Pool{config: c, streams: map[string]*stream{}}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

// stream returns the stream to a server. If there is none, it starts to open one and returns nil.
func (p *Pool) stream(address string) *stream {
	p.mu.RLock()
	s := p.streams[address]
	p.mu.RUnlock()
	if s != nil {
		return s
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.streams[address] == nil && p.ctx.Err() == nil {
		s := newStream(address, &p.config)
		p.streams[address] = s
		p.tasks.Go(func() { p.run(s) })
	}
	return nil
}

// run opens a stream, serves it until it ends, and removes it from the pool.
func (p *Pool) run(s *stream) {
	ctx, cancel := context.WithCancel(p.ctx)
	transport, first, err := p.config.Open(ctx, s.address)
	if err == nil {
		err = s.serve(transport, first, cancel)
	}
	cancel()
	if err != nil {
		select {
		case <-time.After(reopenDelay):
		case <-p.ctx.Done():
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.streams, s.address)
}

// Close ends all streams, which fails their calls, and waits for their goroutines.
func (p *Pool) Close() {
	p.mu.Lock()
	p.cancel()
	p.mu.Unlock()
	p.tasks.Wait()
}
