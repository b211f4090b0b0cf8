package connpool

import "syscall"

// acknowledge sends a pending TCP acknowledgment now. It has no effect on a Unix socket.
func acknowledge(fd uintptr) {
	_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_QUICKACK, 1)
}
