//go:build !linux

package streams

import (
	"net"
	"time"
)

// roundTripOf returns zero, because this system lacks the socket option TCP_INFO.
func roundTripOf(*net.TCPConn) time.Duration { return 0 }
