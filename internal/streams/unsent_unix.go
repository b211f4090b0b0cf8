//go:build linux || darwin

package streams

import (
	"net"

	"golang.org/x/sys/unix"
)

// unsentBytesMax is how much data may wait in the kernel, apart from the data that is on its way.
const unsentBytesMax = 64 << 10

// limitUnsent keeps the kernel from queueing megabytes of a large transfer ahead of small requests.
func limitUnsent(conn *net.TCPConn) {
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, unsentBytesMax)
		})
	}
}
