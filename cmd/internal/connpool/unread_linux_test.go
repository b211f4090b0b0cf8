package connpool

import (
	"io"
	"net"
	"path/filepath"
	"testing"
	"time"
)

func TestUnread(t *testing.T) {
	const part = 8 << 10
	for network, address := range map[string]string{"tcp4": "127.0.0.1:0", "tcp6": "[::1]:0", "unix": filepath.Join(t.TempDir(), "s")} {
		t.Run(network, func(t *testing.T) {
			listener, err := net.Listen(network, address)
			if err != nil && network == "tcp6" {
				t.Skip(err)
			} else if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = listener.Close() }()
			agent, err := net.Dial(network, listener.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = agent.Close() }()
			service, err := listener.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = service.Close() }()
			for range 3 {
				_, _ = agent.Write(make([]byte, part))
			}
			for want := 2; want >= 0; want-- {
				_, _ = io.ReadFull(service, make([]byte, part))
				// Bytes count twice until they are acknowledged.
				for begin := time.Now(); Unread(agent)/part != want; time.Sleep(time.Millisecond) {
					if time.Since(begin) > 10*time.Second {
						t.Fatalf("got %d unread bytes, want about %d", Unread(agent), want*part)
					}
				}
			}
		})
	}
}
