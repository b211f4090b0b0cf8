// Package deadconn dials TCP connections that fail if the other host becomes unreachable.
//
// A partition closes no connection, and both processes may keep their leases. A timeout for the response
// would notice it, but would also fail slow handlers. So this package asks only whether the other
// kernel still acknowledges packets.
package deadconn

import (
	"cmp"
	"context"
	"net"
	"time"
)

// SilenceMaxDefault is the default of [Dialer.SilenceMax].
const SilenceMaxDefault = 20 * time.Second

// triesMax is how many packets in a row may get no acknowledgment.
const triesMax = 3

// Dialer makes such connections.
type Dialer struct {
	// Timeout limits the dial. Zero leaves that to the context.
	Timeout time.Duration
	// SilenceMax is how long the other host may acknowledge nothing. The connection fails at most a quarter
	// of that time later. Only Linux notices this while data is unacknowledged: other systems then apply
	// their own limit.
	SilenceMax time.Duration
}

// DialContext is like [net.Dialer.DialContext].
func (d Dialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	limit := cmp.Or(d.SilenceMax, SilenceMaxDefault)
	// By default, an idle connection is probed after 10s, 15s and 20s, and fails after 25s.
	probes := net.KeepAliveConfig{Enable: true, Idle: limit / 2, Interval: limit / 4, Count: triesMax}
	conn, err := (&net.Dialer{Timeout: d.Timeout, KeepAliveConfig: probes}).DialContext(ctx, network, address)
	if tcp, ok := conn.(*net.TCPConn); ok {
		watch(tcp, limit)
	}
	return conn, err
}
