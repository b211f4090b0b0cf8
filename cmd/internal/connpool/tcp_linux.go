package connpool

import (
	"net/netip"
	"syscall"
)

// acknowledge sends a pending TCP acknowledgment now. It has no effect on a Unix socket.
func acknowledge(fd uintptr) {
	_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_QUICKACK, 1)
}

// skipTimeWait makes a close end with a reset, once the peer has acknowledged all data and the FIN.
// Unlike with SO_LINGER, the peer still reads that data and then EOF. It has no effect on a Unix socket.
func skipTimeWait(fd uintptr) {
	_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_LINGER2, -1)
}

// beginHandshake connects a TCP socket just before package net does, which then reports the result.
// A handshake on loopback is complete by then. Otherwise the dial would wait for Go's network
// poller, which a busy process checks only every 10 ms, and the next dial would wait too.
func beginHandshake(network, address string, socket syscall.RawConn) error {
	to, _ := netip.ParseAddrPort(address)
	return socket.Control(func(fd uintptr) {
		switch network {
		case "tcp4":
			_ = syscall.Connect(int(fd), &syscall.SockaddrInet4{Addr: to.Addr().As4(), Port: int(to.Port())})
		case "tcp6":
			_ = syscall.Connect(int(fd), &syscall.SockaddrInet6{Addr: to.Addr().As16(), Port: int(to.Port())})
		}
	})
}
