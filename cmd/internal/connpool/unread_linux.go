package connpool

import (
	"encoding/binary"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// Unread measures what was written to conn, and a process on this machine has yet to read. The
// result falls as that process reads, but may include the kernel's overhead. It omits what the
// kernel does not report, and is 0 if conn is closed.
func Unread(conn net.Conn) (bytes int) {
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return 0
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			bytes, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) // a Unix socket has no other queue
			if peer, ok := conn.RemoteAddr().(*net.TCPAddr); ok {
				bytes += receiveQueue(peer, conn.LocalAddr().(*net.TCPAddr))
			}
		})
	}
	return bytes
}

// socketID, diagRequest and diagResponse follow inet_diag_sockid, inet_diag_req_v2 and
// inet_diag_msg in sock_diag(7).
type socketID struct {
	LocalPort, RemotePort [2]byte
	LocalIP, RemoteIP     [16]byte
	Interface             uint32
	Cookie                int64 // -1 matches any
}

type diagRequest struct {
	unix.NlMsghdr
	Family, Protocol, _, _ uint8
	States                 uint32
	socketID
}

type diagResponse struct {
	unix.NlMsghdr
	_ [4]byte
	socketID
	_, ReceiveQueue uint32
}

// receiveQueue returns the unread bytes of any process's TCP socket, or 0. It needs no privilege.
// /proc/net/tcp has the same number, but would list every socket of the machine.
func receiveQueue(local, remote *net.TCPAddr) int {
	req := diagRequest{Family: unix.AF_INET6, Protocol: unix.IPPROTO_TCP}
	req.Len, req.Type, req.Flags, req.Cookie = uint32(binary.Size(req)), unix.SOCK_DIAG_BY_FAMILY, unix.NLM_F_REQUEST, -1
	localIP, remoteIP := local.IP, remote.IP
	if localIP.To4() != nil {
		req.Family, localIP, remoteIP = unix.AF_INET, localIP.To4(), remoteIP.To4()
	}
	copy(req.LocalIP[:], localIP)
	copy(req.RemoteIP[:], remoteIP)
	binary.BigEndian.PutUint16(req.LocalPort[:], uint16(local.Port))
	binary.BigEndian.PutUint16(req.RemotePort[:], uint16(remote.Port))

	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return 0
	}
	defer func() { _ = unix.Close(fd) }()
	message, _ := binary.Append(nil, binary.NativeEndian, req)
	_, _ = unix.Write(fd, message) // the kernel responds during the call
	var resp diagResponse
	message = make([]byte, binary.Size(resp))
	_, _ = unix.Read(fd, message)
	_, _ = binary.Decode(message, binary.NativeEndian, &resp)
	if resp.Type != req.Type || resp.RemotePort != req.RemotePort { // an error, or the listener
		return 0
	}
	return int(resp.ReceiveQueue)
}
