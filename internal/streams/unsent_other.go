//go:build !linux && !darwin

package streams

import "net"

// limitUnsent does nothing, because this system lacks the socket option TCP_NOTSENT_LOWAT.
func limitUnsent(*net.TCPConn) {}
