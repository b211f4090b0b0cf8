package raftnode

import (
	"math"
	"net"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/berth/berth/internal/throttle"
	"github.com/berth/berth/raftnode/internal/api/connlimit"
	"github.com/berth/berth/raftnode/internal/port"
)

// connectionBudget returns how many connections the server may hold now.
func (c *Config) connectionBudget() connlimit.Budget {
	budget := connlimit.BudgetFor(math.MaxInt32) // a simulated network uses no file descriptors
	if _, real := c.Seams.Network.(port.TCP); real {
		budget = connlimit.ProcessBudget()
	}
	if c.ConnectionsMax > 0 {
		budget.Clients = min(budget.Clients, c.ConnectionsMax)
	}
	return budget
}

// newConnectionTable returns the table that limits the gRPC and HTTP ports, and registers its
// metrics.
func newConnectionTable(c *Config, registry prometheus.Registerer) *connlimit.Table {
	limit := func() int { return c.connectionBudget().Clients }
	closed := prometheus.NewCounter(prometheus.CounterOpts{
		Name: "berth_client_connections_evicted_total",
		Help: "Client connections that the server closed or rejected because it was at its limit.",
	})
	warnings := throttle.New[struct{}](logInterval)
	table := connlimit.New(limit, func(from net.Addr) {
		closed.Inc()
		if warnings.Allow(struct{}{}) {
			c.Logger.Warn("too many client connections; closing the least recently used: "+
				"check for a client that leaks them, or raise the open-file limit and --max-connections",
				"limit", limit(), "closed", from)
		}
	})
	registry.MustRegister(closed,
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "berth_client_connections",
			Help: "Open connections on the gRPC and HTTP ports.",
		}, func() float64 { return float64(table.Len()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "berth_client_connections_limit",
			Help: "Limit on the connections of the gRPC and HTTP ports.",
		}, func() float64 { return float64(limit()) }))
	return table
}

// networkConn returns the connection that a listener accepted, without TLS.
func networkConn(c net.Conn) net.Conn {
	if logged, ok := c.(*tlsErrorConn); ok {
		c = logged.Conn
	}
	if wrapper, ok := c.(interface{ NetConn() net.Conn }); ok {
		return networkConn(wrapper.NetConn())
	}
	return c
}
