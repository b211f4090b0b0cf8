package balancer

import (
	"context"
	"fmt"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/lookupclient/apiv1"
)

// This file keeps a connection to one cluster, even if an address comes to belong to another.

// ClusterID is the ID of the client's cluster. It is safe for concurrent use.
type ClusterID struct {
	mu sync.Mutex
	id string // empty until it is known
}

// Get returns the configured ID, or else that of the first cluster that responded. It is empty before
// any has responded.
func (c *ClusterID) Get() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.id
}

// Attach adds the expected cluster ID to the outgoing metadata, if it is known.
func (c *ClusterID) Attach(ctx context.Context) context.Context {
	if cluster := c.Get(); cluster != "" {
		return metadata.AppendToOutgoingContext(ctx, apiv1.ClusterHeader, cluster)
	}
	return ctx
}

// Check checks the cluster ID in a response header, and reports whether the response came
// from the client's own cluster. The first ID seen becomes the client's. Two calls that are sent
// before then may reach different clusters; the later response is an error.
func (c *ClusterID) Check(header metadata.MD) (own bool, err error) {
	values := header.Get(apiv1.ClusterHeader)
	if len(values) == 0 {
		return false, nil // the server has not joined a cluster yet
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.id == "" {
		c.id = values[0]
	}
	if c.id == values[0] {
		return true, nil
	}
	return false, &MismatchError{Got: values[0], Want: c.id}
}

// MismatchError reports a response from another cluster. Unlike a server's rejection, it is no gRPC
// status, so [Cluster.SkipForeignCluster] does not act on it.
type MismatchError struct{ Got, Want string }

func (e *MismatchError) Error() string {
	return fmt.Sprintf("the response came from cluster %s, but this client belongs to cluster %s", e.Got, e.Want)
}

// ErrSkipped is the retryable error that SkipForeignCluster returns for a skipped address.
var ErrSkipped = status.Error(codes.Unavailable, ErrOtherCluster.Error())

// SkipForeignCluster handles a cluster mismatch at a discovered address, or at a configured address
// whose server was replaced. It stops using the address and reports the call as not executed. A
// mismatch at any other address is returned unchanged, because that is a configuration error that
// the caller can fix.
func (c *Cluster) SkipForeignCluster(server string, err error) error {
	server = AddressOf(server)
	if r, _, _ := apiv1.ReasonOf(err); r != apiv1.ReasonClusterMismatch || !c.Endpoints.SkipForeign(server) {
		return err
	}
	c.Servers.finishDial(server, ErrOtherCluster)
	return ErrSkipped
}

// CheckStream is Check for a stream that has received its first message.
func (c *ClusterID) CheckStream(s grpc.ClientStream) (own bool, err error) {
	header, err := s.Header()
	if err != nil {
		return false, err
	}
	return c.Check(header)
}
