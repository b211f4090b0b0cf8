package deadconn

import (
	"cmp"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// This file covers what keepalive probes do not: Linux sends none while data is unacknowledged, and
// retransmits that for 15 minutes.
//
// TCP_USER_TIMEOUT would shorten that. But it also fails a connection whose live receiver has a full
// buffer, as that of a handler that reads its upload late.

// watch closes conn once its packets have got no acknowledgment for the limit.
func watch(conn *net.TCPConn, limit time.Duration) {
	info, err := tcpInfo(conn)
	if err != nil {
		return // the connection is closed
	}
	silence := time.Duration(min(info.Last_ack_recv, info.Last_data_recv)) * time.Millisecond
	// Silence alone proves nothing: a receiver with a full buffer is probed only every two minutes in the end.
	unanswered := max(info.Retransmits, info.Probes)
	if silence >= limit && unanswered >= triesMax {
		_ = conn.SetLinger(0) // or the kernel would still deliver the request after the partition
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
