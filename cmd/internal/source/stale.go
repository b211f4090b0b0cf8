package source

import (
	"context"
	"errors"
	"strconv"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/internal/rpcinfo"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// staleConn gives each request the level STALE, and records the oldest state that served one.
type staleConn struct {
	grpc.ClientConnInterface

	mu     sync.Mutex
	oldest *apiv1.Read
}

// run calls query, and then prints the note about the state that it has read.
func (c *staleConn) run(a *cli.App, query func(grpc.ClientConnInterface) error, origin func(*apiv1.Read) string) error {
	err := query(c)
	c.mu.Lock()
	defer c.mu.Unlock()
	jsonError := err != nil && a.Printer.Format.IsJSON() // it must stay the only document, and has the index
	if c.oldest != nil && !jsonError {
		NoteStale(a, origin(c.oldest), c.oldest.Index)
	}
	return err
}

// Invoke implements [grpc.ClientConnInterface]. It modifies req.
func (c *staleConn) Invoke(ctx context.Context, method string, req, reply any, opts ...grpc.CallOption) error {
	m := req.(proto.Message).ProtoReflect()
	if level := m.Descriptor().Fields().ByName("level"); level != nil {
		m.Set(level, protoreflect.ValueOfEnum(apiv1.Level_STALE.Number()))
	}
	err := c.ClientConnInterface.Invoke(ctx, method, req, reply, opts...)
	if err == nil {
		if resp, ok := reply.(interface{ GetRead() *apiv1.Read }); ok {
			c.observe(resp.GetRead())
		}
		return nil
	}
	e, ok := errors.AsType[*lookupclient.Error](err)
	if !ok { // a file's connection returns a gRPC status
		e = &lookupclient.Error{Message: status.Convert(err).Message()}
		e.Reason, e.Metadata, e.RetryAfter = apiv1.ReasonOf(err)
	}
	if index, err := strconv.ParseUint(e.Metadata[rpcinfo.StaleIndexKey], 10, 64); err == nil {
		c.observe(&apiv1.Read{Level: apiv1.Level_STALE, Index: index})
	}
	return e
}

func (c *staleConn) observe(r *apiv1.Read) {
	if r.GetLevel() != apiv1.Level_STALE {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.oldest == nil || r.Index < c.oldest.Index {
		c.oldest = r
	}
}
