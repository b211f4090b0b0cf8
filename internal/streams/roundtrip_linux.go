package streams

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// roundTripOf returns the shortest round trip that the kernel has seen on conn, or zero if that is unknown. A
// time that this process measured would also grow with its own backlog.
func roundTripOf(conn *net.TCPConn) (roundTrip time.Duration) {
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				roundTrip = time.Duration(info.Min_rtt) * time.Microsecond
			}
		})
	}
	return roundTrip
}
