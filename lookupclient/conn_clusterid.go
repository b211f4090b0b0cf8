package lookupclient

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/balancer"
)

// This file keeps a connection to one cluster, even if an address comes to belong to another.

// Cluster returns the ID of the cluster: [Config.Cluster] if it is set, and otherwise the ID of the
// first cluster that responded. It is empty before any has responded.
func (c *Conn) Cluster() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cluster
}

// withClusterID adds the expected cluster ID to the outgoing metadata, if it is known.
func (c *Conn) withClusterID(ctx context.Context) context.Context {
	if cluster := c.Cluster(); cluster != "" {
		return metadata.AppendToOutgoingContext(ctx, apiv1.ClusterHeader, cluster)
	}
	return ctx
}

// checkClusterID checks the cluster ID in a response header, and reports whether the response came
// from the client's own cluster. The first ID seen becomes the client's. Two calls that are sent
// before then may reach different clusters; the later response is an error.
func (c *Conn) checkClusterID(header metadata.MD) (own bool, err error) {
	values := header.Get(apiv1.ClusterHeader)
	if len(values) == 0 {
		return false, nil // the server has not joined a cluster yet
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cluster == "" {
		c.cluster = values[0]
	}
	if c.cluster == values[0] {
		return true, nil
	}
	return false, &Error{
		Reason: apiv1.ReasonClusterMismatch, Message: fmt.Sprintf("the response came from cluster %s, but this client belongs to cluster %s", values[0], c.cluster),
		Metadata: map[string]string{"cluster": values[0]},
	}
}

// skipForeignCluster handles a cluster mismatch at a discovered address, or at a configured address
// whose server was replaced. It stops using the address and reports the call as not executed. A
// mismatch at any other address is returned unchanged, because that is a configuration error that
// the caller can fix.
func (c *Conn) skipForeignCluster(server string, err error) error {
	server = balancer.AddressOf(server)
	if r, _, _ := apiv1.ReasonOf(err); r != apiv1.ReasonClusterMismatch || !c.endpoints.SkipForeign(server) {
		return err
	}
	c.dials.record(server, balancer.ErrOtherCluster)
	return errForeignCluster
}

// checkStreamClusterID is checkClusterID for a stream that has received its first message.
func (c *Conn) checkStreamClusterID(s grpc.ClientStream) (own bool, err error) {
	header, err := s.Header()
	if err != nil {
		return false, err
	}
	return c.checkClusterID(header)
}
