package deadconn

import (
	"cmp"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// Keepalive probes detect a dead host only on an idle connection. While sent data is unacknowledged, Linux
// sends no probes, and retransmits the data for 15 minutes. This file covers that case, by polling the
// kernel's statistics of the connection.
//
// The socket option TCP_USER_TIMEOUT would shorten the 15 minutes. But it also fails a connection whose
// receiver is alive and has a full buffer, as happens if a handler reads its upload late.

// watch closes conn if its packets have had no acknowledgment for limit. Otherwise it schedules the next
// check, until conn is closed.
func watch(conn *net.TCPConn, limit time.Duration) {
	info, err := tcpInfo(conn)
	if err != nil {
		return // the connection is closed
	}
	silence := time.Duration(min(info.Last_ack_recv, info.Last_data_recv)) * time.Millisecond
	// Silence alone does not show that the host is dead. If the receiver's buffer stays full, the kernel
	// backs off until it sends a probe only every two minutes. So several packets must also be unanswered.
	unanswered := max(info.Retransmits, info.Probes)
	if silence >= limit && unanswered >= triesMax {
		// Discard the unsent data. The kernel would otherwise still deliver the request when the partition
		// heals.
		_ = conn.SetLinger(0)
		_ = conn.Close()
		return
	}
	time.AfterFunc(max(limit-silence, limit/10), func() { watch(conn, limit) })
}

func tcpInfo(conn *net.TCPConn) (info *unix.TCPInfo, err error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, err
	}
	closedErr := raw.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) })
	return info, cmp.Or(closedErr, err)
}
