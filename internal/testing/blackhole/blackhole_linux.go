package blackhole

import (
	"cmp"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// Begin makes the kernel drop every packet that arrives for a connection or a listener. The packets are
// dropped before TCP sees them, so the sender gets no acknowledgment and no reset, as in a partition.
func Begin(t testing.TB, socket syscall.Conn) {
	t.Helper()
	raw, err := socket.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	closedErr := raw.Control(func(fd uintptr) {
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll)
	})
	if err := cmp.Or(closedErr, err); err != nil {
		t.Fatal(err)
	}
}
