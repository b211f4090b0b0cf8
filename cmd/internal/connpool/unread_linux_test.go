package connpool

import (
	"io"
	"net"
	"path/filepath"
	"testing"
)

func TestUnread(t *testing.T) {
	const part = 100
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
			_, _ = agent.Write(make([]byte, 3*part))
			for want := 2 * part; want >= 0; want -= part {
				_, _ = io.ReadFull(service, make([]byte, part))
				got := Unread(agent)
				if network == "unix" && want > 0 { // it counts whole buffers
					got = min(got, want)
				}
				if got != want {
					t.Errorf("got %d unread bytes, want %d", got, want)
				}
			}
		})
	}
}
