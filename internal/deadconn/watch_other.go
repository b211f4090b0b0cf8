//go:build !linux

package deadconn

import (
	"net"
	"time"
)

// watch does nothing, because it needs Linux's statistics of a connection. Only the keepalive probes apply.
func watch(*net.TCPConn, time.Duration) {}
