package connpool

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// AcceptedInode returns the inode of the socket at the other end of conn, which must be on this machine. The
// inode shows which process has accepted the connection. AcceptedInode returns 0 if no process has accepted
// the connection yet, or if the kernel lacks sock_diag(7).
func AcceptedInode(conn net.Conn) uint32 {
	inode, _ := peerInode(conn)
	return inode
}

// IsUnaccepted reports whether conn has a request, and is in the listen backlog of a process on this machine.
// It returns false if the kernel cannot tell, or if conn is closed.
func IsUnaccepted(conn net.Conn) bool {
	if Unread(conn) <= 0 { // the other end also has no inode after the service has closed it
		return false
	}
	inode, ok := peerInode(conn)
	return ok && inode == 0
}

// peerInode returns the inode of the socket at the other end of conn, and whether the kernel knows that socket.
func peerInode(conn net.Conn) (_ uint32, ok bool) {
	if peer, ok := conn.RemoteAddr().(*net.TCPAddr); ok {
		state, ok := queryTCP(peer, conn.LocalAddr().(*net.TCPAddr))
		return state.Inode, ok
	}
	var own unix.Stat_t
	if socket, ok := conn.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			// If this fails, own.Ino stays 0. No socket has that inode, so unixPeer then fails.
			_ = raw.Control(func(fd uintptr) { _ = unix.Fstat(int(fd), &own) })
		}
	}
	return unixPeer(uint32(own.Ino))
}

// unixPeer returns the inode of the socket to which a Unix socket is connected.
func unixPeer(inode uint32) (_ uint32, ok bool) {
	const showPeer, attributePeer = 4, 2 // UDIAG_SHOW_PEER and UNIX_DIAG_PEER

	req := struct { // unix_diag_req
		Family      uint8
		_           [7]byte
		Inode, Show uint32
		Cookie      int64
	}{Family: unix.AF_UNIX, Inode: inode, Show: showPeer, Cookie: anyCookie}
	var resp struct { // unix_diag_msg, and its first attribute
		_            [16]byte
		_, Attribute uint16
		Peer         uint32
	}
	if !querySocket(req, &resp) || resp.Attribute != attributePeer {
		return 0, false
	}
	return resp.Peer, true
}
