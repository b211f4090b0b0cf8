package httpproxy

import (
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
)

var webSocketRequest = &http.Request{Header: http.Header{"Upgrade": {"WebSocket"}}}

func TestWithRestartCode(t *testing.T) {
	const response = "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n\r\n"
	long := "\x82\x7e\x01\x00" + strings.Repeat("\x88", 256)
	huge := "\x82\x7f\x00\x00\x00\x00\x00\x01\x00\x00" + strings.Repeat("H", 65536)
	for name, test := range map[string]struct {
		written    string
		restarting bool
		added      string
	}{
		"no frames":           {"", true, restartFrame},
		"between frames":      {response + "\x81\x02hi\x89\x00" + long + huge, true, restartFrame},
		"ordinary close":      {long, false, ""},
		"in the response":     {response[:20], true, ""},
		"rejected handshake":  {"HTTP/1.1 400 Bad Request\r\n\r\n", true, ""},
		"in a header":         {huge[:4], true, ""},
		"in a payload":        {long[:len(long)-1], true, ""},
		"after a close frame": {long + "\x88\x00", true, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			server, client := net.Pipe()
			go func() {
				conn := WithRestartCode(server, webSocketRequest, func() bool { return test.restarting })
				_, _ = io.CopyBuffer(conn, struct{ io.Reader }{strings.NewReader(test.written)}, make([]byte, 7))
				_ = CloseWrite(conn)
				_ = conn.Close()
			}()
			all, _ := io.ReadAll(client)
			if got := strings.TrimPrefix(string(all), test.written); got != test.added {
				t.Errorf("%s: got %.20q added, want %q", name, got, test.added)
			}
		})
	}
}

func TestWithRestartCode_ClientDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, client := net.Pipe()
		_ = WithRestartCode(server, webSocketRequest, func() bool { return true }).Close()
		if _, err := client.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("got %v, want a closed connection", err)
		}
	})
}

// An owner that relays a WebSocket wraps the connection twice, and both wrappers may close it at once.
func TestWithRestartCode_TwoWrappersSendOneCode(t *testing.T) {
	restarting := func() bool { return true }
	client, server := net.Pipe()
	inner := WithRestartCode(server, webSocketRequest, restarting)
	outer := WithRestartCode(inner, webSocketRequest, restarting)
	go func() {
		_ = CloseWrite(inner) // it sends the code, and leaves a pipe open
		_ = outer.Close()
	}()
	if got, err := io.ReadAll(client); string(got) != restartFrame || err != nil {
		t.Errorf("got %q, %v; want one close frame", got, err)
	}
}
