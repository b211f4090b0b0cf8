package connpool

import (
	"encoding/binary"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// Unread returns how many bytes were written to conn, and a process on this machine has yet to read.
// It is exact only for TCP, if the kernel has sock_diag(7). It is 0 if conn is closed,
// and can be -1 if the kernel cannot tell.
func Unread(conn net.Conn) (bytes int) {
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return -1
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			if peer, ok := conn.RemoteAddr().(*net.TCPAddr); ok {
				bytes, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQNSD)
				bytes += receiveQueue(peer, conn.LocalAddr().(*net.TCPAddr))
			} else {
				bytes, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) // whole buffers, with their overhead
			}
		})
	}
	return bytes
}

// socketID is inet_diag_sockid.
type socketID struct {
	LocalPort, RemotePort [2]byte
	LocalIP, RemoteIP     [16]byte
	Interface             uint32
	Cookie                int64
}

const anyCookie = -1

// receiveQueue returns the unread bytes of any process's TCP socket, or -1.
func receiveQueue(local, remote *net.TCPAddr) int {
	state, ok := queryTCP(local, remote)
	if !ok {
		return -1
	}
	return int(state.ReceiveQueue)
}

// tcpState is inet_diag_msg.
type tcpState struct {
	_ [4]byte
	socketID
	_, ReceiveQueue, _, _, Inode uint32
}

// queryTCP returns the state of any process's TCP socket. /proc/net/tcp has the same numbers, but
// would list every socket of the machine.
func queryTCP(local, remote *net.TCPAddr) (_ tcpState, ok bool) {
	req := struct { // inet_diag_req_v2
		Family, Protocol uint8
		_                [6]byte
		socketID
	}{Family: unix.AF_INET6, Protocol: unix.IPPROTO_TCP, socketID: socketID{Cookie: anyCookie}}
	localIP, remoteIP := local.IP, remote.IP
	if localIP.To4() != nil {
		req.Family, localIP, remoteIP = unix.AF_INET, localIP.To4(), remoteIP.To4()
	}
	copy(req.LocalIP[:], localIP)
	copy(req.RemoteIP[:], remoteIP)
	binary.BigEndian.PutUint16(req.LocalPort[:], uint16(local.Port))
	binary.BigEndian.PutUint16(req.RemotePort[:], uint16(remote.Port))
	var resp tcpState
	if !querySocket(req, &resp) || resp.RemotePort != req.RemotePort { // or it is the listener
		return tcpState{}, false
	}
	return resp, true
}

// querySocket sends one request to sock_diag, and decodes the start of its response.
func querySocket(req, resp any) bool {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return false
	}
	defer func() { _ = unix.Close(fd) }()
	header := unix.NlMsghdr{Len: uint32(unix.SizeofNlMsghdr + binary.Size(req)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	message, _ := binary.Append(nil, binary.NativeEndian, header)
	message, _ = binary.Append(message, binary.NativeEndian, req)
	_, _ = unix.Write(fd, message) // the kernel responds during the call
	message = make([]byte, unix.SizeofNlMsghdr+binary.Size(resp))
	n, _ := unix.Read(fd, message)
	_, _ = binary.Decode(message, binary.NativeEndian, &header)
	_, _ = binary.Decode(message[unix.SizeofNlMsghdr:], binary.NativeEndian, resp)
	return n == len(message) && header.Type == unix.SOCK_DIAG_BY_FAMILY
}
