package deadconn_test

import (
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/berth/berth/internal/deadconn"
	"github.com/berth/berth/internal/testing/blackhole"
)

const silenceMax = 500 * time.Millisecond

func connect(t *testing.T) (client net.Conn, server *net.TCPConn) {
	listener, err := (&net.ListenConfig{KeepAlive: -1}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	client, err = deadconn.Dialer{SilenceMax: silenceMax}.DialContext(t.Context(), "tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	if server, err = listener.(*net.TCPListener).AcceptTCP(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Close() })
	_ = client.SetDeadline(time.Now().Add(time.Minute))
	return client, server
}

func TestPartition_FailsTheConnection(t *testing.T) {
	t.Parallel()
	for name, size := range map[string]int{"while waiting": 0, "before a request": 100, "before an upload": 16 << 20} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			client, server := connect(t)
			blackhole.Begin(t, server)
			_, err := client.Write(make([]byte, size))
			if err == nil {
				_, err = client.Read(make([]byte, 1))
			}
			if err == nil || err.(*net.OpError).Err == os.ErrDeadlineExceeded {
				t.Errorf("got %v, want a failed connection", err)
			}
		})
	}
}

func TestLateReader_KeepsTheConnection(t *testing.T) {
	t.Parallel()
	client, server := connect(t)
	time.AfterFunc(4*silenceMax, func() { _, _ = io.Copy(io.Discard, server) })
	if _, err := client.Write(make([]byte, 32<<20)); err != nil {
		t.Error(err)
	}
}
