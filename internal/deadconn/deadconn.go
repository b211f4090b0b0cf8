// Package deadconn dials TCP connections that fail if the other host becomes unreachable.
//
// A network partition between two processes closes no connection. Both processes may also keep their leases,
// so the cluster does not report it either. A timeout for the response would detect the partition, but would
// also fail requests to slow handlers. So this package checks only whether the other host's kernel still
// acknowledges packets.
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

// Dialer dials connections that fail if the other host stops acknowledging packets.
type Dialer struct {
	// Timeout limits the dial. If it is zero, only the context limits the dial.
	Timeout time.Duration
	// SilenceMax is how long the other host may acknowledge nothing. The connection fails at most a quarter
	// of SilenceMax after that. While sent data is unacknowledged, SilenceMax applies only on Linux. Other
	// systems then apply their own limit for retransmissions.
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
