package api

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/leader"
	"github.com/berth/berth/snapshot"
)

// SavedConn calls a server's handlers on the state of a snapshot file, without a network.
type SavedConn struct {
	methods map[string]savedMethod // by full name
}

type savedMethod struct {
	service any
	handler grpc.MethodHandler
}

// NewSavedConn returns a connection that serves stale queries from v.
func NewSavedConn(v *snapshot.View) *SavedConn {
	s := New(savedBackend{}, nil)
	s.Saved, s.pins.saved = v, v
	c := &SavedConn{methods: map[string]savedMethod{}}
	s.registerServices(c)
	return c
}

// RegisterService implements [grpc.ServiceRegistrar].
func (c *SavedConn) RegisterService(desc *grpc.ServiceDesc, service any) {
	for _, m := range desc.Methods {
		c.methods["/"+desc.ServiceName+"/"+m.MethodName] = savedMethod{service, m.Handler}
	}
}

// Invoke implements [grpc.ClientConnInterface].
func (c *SavedConn) Invoke(ctx context.Context, method string, req, reply any, _ ...grpc.CallOption) error {
	m, ok := c.methods[method]
	if !ok || !serving.IsStale(req) {
		return needsCluster(method)
	}
	if err := ctx.Err(); err != nil {
		return apimsg.AsStatus(err)
	}
	decode := func(to any) error {
		proto.Merge(to.(proto.Message), req.(proto.Message))
		return nil
	}
	resp, err := m.handler(m.service, ctx, decode, nil)
	if err != nil {
		return apimsg.AsStatus(err)
	}
	proto.Reset(reply.(proto.Message))
	proto.Merge(reply.(proto.Message), resp.(proto.Message))
	return nil
}

// NewStream implements [grpc.ClientConnInterface]. It always fails.
func (c *SavedConn) NewStream(_ context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, needsCluster(method)
}

func needsCluster(method string) error {
	return apimsg.Invalid("invalid call %s: a snapshot serves only unary reads with level STALE", method)
}

// readSaved is readStale for a file, whose state never becomes newer.
func (s *Server) readSaved(q readOptions) (readResult, error) {
	a := readResult{view: s.Saved, level: apiv1.Level_STALE}
	a.age, a.ageKnown = s.Age(a.view)
	switch {
	case a.view.Index < q.minIndex:
		return a, apimsg.Errorf(apiv1.ReasonTooStale, nil,
			"the snapshot is at index %d, but the request requires at least %d", a.view.Index, q.minIndex)
	case q.maxStaleness != 0 && a.age > q.maxStaleness:
		return a, apimsg.Errorf(apiv1.ReasonTooStale, nil,
			"the snapshot is from %s, and the max staleness is %v", s.Now().UTC().Format(time.RFC3339), q.maxStaleness)
	}
	return a, nil
}

// savedBackend is a server without a cluster. It implements only the methods that stale queries call.
type savedBackend struct{ serving.Backend }

// Self implements [serving.Backend].
func (savedBackend) Self() serving.Self { return serving.Self{Name: "snapshot"} }

// Group implements [serving.Backend].
func (savedBackend) Group() *raftgroup.Group { return nil }

// Driver implements [serving.Backend].
func (savedBackend) Driver() *leader.Driver { return nil }

// CountLookup implements [serving.Backend].
func (savedBackend) CountLookup(serving.Path) {}

// Peer implements [serving.Backend].
func (savedBackend) Peer(string) (grpc.ClientConnInterface, error) {
	return nil, errors.New("this list reads a snapshot")
}
