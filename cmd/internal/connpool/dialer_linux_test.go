package connpool

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A handshake that Linux has repeated has taken at least a second.
func TestDialer_BurstAtSmallBacklog(t *testing.T) {
	for network, address := range map[string]string{"tcp": "127.0.0.1:0", "unix": "@" + rand.Text()} {
		listener, err := net.Listen(network, address)
		if err != nil {
			t.Fatal(err)
		}
		socket, _ := listener.(syscall.Conn).SyscallConn()
		_ = socket.Control(func(fd uintptr) { _ = syscall.Listen(int(fd), 1) })
		d := NewDialer(network, listener.Addr().String())
		var repeated atomic.Uint32
		dial := func(timeout time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			conn, err := d.Dial(ctx)
			if err != nil {
				return err
			}
			repeated.Add(retransmissions(conn))
			return conn.Close()
		}
		for i := 0; i < 3 && err == nil; i++ {
			err = dial(20 * time.Millisecond)
		}
		if !os.IsTimeout(err) {
			t.Errorf("%s, full backlog: got %v, want a timeout", network, err)
		}
		var clients, service sync.WaitGroup
		service.Go(func() {
			for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
				_ = conn.Close()
				time.Sleep(2 * time.Millisecond)
			}
		})
		for range 100 {
			clients.Go(func() {
				if err := dial(20 * time.Second); err != nil {
					t.Errorf("%s: got %v, want a connection", network, err)
				}
			})
		}
		clients.Wait()
		if got := repeated.Load(); got > 1 { // one dial may be in flight while the machine stalls
			t.Errorf("got %d retransmissions, want at most 1", got)
		}
		_ = listener.Close()
		service.Wait()
		if err := dial(time.Minute); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("%s, no listener: got %v, want ECONNREFUSED", network, err)
		}
	}
}

func retransmissions(conn net.Conn) (n uint32) {
	socket, _ := conn.(syscall.Conn).SyscallConn()
	_ = socket.Control(func(fd uintptr) {
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			n = info.Total_retrans
		}
	})
	return n
}
