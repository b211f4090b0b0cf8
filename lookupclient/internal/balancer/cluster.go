package balancer

import (
	"context"
	"net"

	"google.golang.org/grpc"

	"github.com/berth/berth/internal/mtls"
)

// Config configures a [Cluster].
type Config struct {
	// Servers are the configured addresses. ServersOnly disables discovery.
	Servers     []string
	ServersOnly bool
	// ID is that of the expected cluster, or empty for the first that responds.
	ID string
	// Keys is nil without TLS. OnReload gets the result of each reload of its files.
	Keys     *mtls.Keys
	OnReload func(error)
	// Dial and LookupHost replace TCP and DNS. Either may be nil.
	Dial       func(ctx context.Context, address string) (net.Conn, error)
	LookupHost func(ctx context.Context, host string) ([]string, error)
	// DialOptions apply to every gRPC connection.
	DialOptions []grpc.DialOption
}

// Cluster is a client's connection to the servers of one cluster. Its fields never change.
type Cluster struct {
	Conn      *grpc.ClientConn // sends each call to the server that its Route selects
	ID        *ClusterID
	Servers   *Registry
	Endpoints *EndpointSet
	Prober    *Prober
	Leaders   *LeaderWatcher

	config Config
	conns  *ConnTracker    // the network connections of Conn
	ctx    context.Context // canceled by Disconnect
	cancel context.CancelFunc
}

// NewCluster returns a cluster that connects on its first call.
func NewCluster(config Config) (*Cluster, error) {
	c := &Cluster{
		ID:      &ClusterID{id: config.ID},
		Servers: NewRegistry(),
		config:  config,
		conns:   NewConnTracker(),
	}
	resolver, update := c.initEndpoints()
	options := append(c.dialOptions(c.conns), grpc.WithResolvers(resolver), grpc.WithDefaultServiceConfig(serviceConfig))
	conn, err := grpc.NewClient("berth:///servers", options...)
	if err != nil {
		return nil, err
	}
	c.Conn = conn
	c.Prober = NewProber(conn, c.Servers, c.conns, update)
	c.Leaders = &LeaderWatcher{cluster: c, servers: c.Servers}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c, nil
}

// DescribeDials returns the result of the last attempt to connect to each server.
func (c *Cluster) DescribeDials() string { return c.Servers.describeDials(c.Endpoints.All()) }

// AllRefused reports whether the last attempt to connect to each server has failed definitely.
func (c *Cluster) AllRefused() bool { return c.Servers.allRefused(c.Endpoints.All()) }

// Disconnect closes the network connections, which ends all calls in flight. It does not block.
func (c *Cluster) Disconnect() {
	c.conns.CloseAll()
	c.cancel()
}

// Close waits for the background work, and closes Conn. Call Disconnect first.
func (c *Cluster) Close() {
	c.Prober.Close()
	c.Leaders.close()
	c.Endpoints.Close()
	_ = c.Conn.Close() // fails only if it is already closed
}
