// Package pipeline is the server's end of the Pipeline service. It receives calls and groups of
// calls, passes them to a [Handler], and sends their results.
//
// A call takes one of three paths:
//   - A lookup that the read lease covers is served by the goroutine that reads the stream.
//   - Writes of one method that arrive together with similar deadlines form a [Batch]. One goroutine
//     proposes them together, and responds to each as soon as it is complete. So do lookups that need
//     the leader's confirmation, which they share.
//   - Any other call, and any call that needs more than the common steps, gets its own goroutine and
//     runs like a unary call.
//
// Calls need the same roles and pass the same admission control as unary calls, and count under their
// own method in the metrics. A server that stops finishes the calls that it has started and declines
// the rest, which the client then sends elsewhere. A server also declines the calls of a message that
// exceeds the budget of request memory.
package pipeline

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/access"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/requestlimit"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/raftnode/internal/worker"
	"github.com/berth/berth/snapshot"
)

// Handler serves the calls on pipelines.
type Handler interface {
	// LookUpLeased looks up identities in a view that the read lease covers, and describes that read.
	// It returns nil if there is no valid lease. It must not block.
	LookUpLeased(ctx context.Context, found []snapshot.Placement) *apiv1.Read
	// Route runs a call as the interceptor of a unary call does.
	Route(ctx context.Context, method string, request any) (any, error)
	// Handle runs one attempt of a call on this server.
	Handle(ctx context.Context, request any) (any, error)
	// HandleBatch responds to each call of a batch, or detaches it. ctx has the batch's time budget.
	HandleBatch(ctx context.Context, b *Batch)
}

// Observer is told that n calls have had the same result and duration.
type Observer func(method string, err error, took time.Duration, n int)

// Config connects the service to its server.
type Config struct {
	Server  *serving.Base
	Handler Handler
	Memory  *requestlimit.Memory
	// Calls bypass the unary interceptors, so Guard is there to log their refusals, and Observe to
	// count them.
	Guard   *access.Guard
	Observe Observer
}

// Register adds the Pipeline service to a gRPC server for clients.
func Register(to grpc.ServiceRegistrar, c Config) {
	registrar := requestlimit.Registrar{ServiceRegistrar: to, Memory: c.Memory}
	apiv1.RegisterPipelineServer(registrar, &service{Config: c, workers: worker.NewPool(c.Server.Stopping)})
}

type service struct {
	apiv1.UnimplementedPipelineServer
	Config
	workers *worker.Pool // runs the batches
}

type transport = grpc.BidiStreamingServer[apiv1.CallBatch, apiv1.ResultBatch]

// Exchange serves one stream.
func (v *service) Exchange(t transport) error {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s := &stream{service: v, transport: t, ctx: ctx, groups: map[uint64]*startedGroup{}}
	s.send(&apiv1.ResultBatch{AcceptsGroups: true})
	received := make(chan error, 1)
	go func() { received <- s.receive() }() // ends with the stream
	var err error
	select {
	case err = <-received:
	case <-v.Server.Stopping:
	}
	if err = apimsg.IgnoreEOF(err); err != nil {
		cancel()
	}
	s.finish()
	return apimsg.AsStatus(err)
}
