package connpool

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"
	"time"
)

// The test reads the socket's mode, and not the 40 ms that a delayed acknowledgment would cost.
func TestPool_AcknowledgesPartialResponse(t *testing.T) {
	rest := make(chan struct{})
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		_ = http.NewResponseController(w).Flush()
		<-rest
		_, _ = io.WriteString(w, "a")
	}))
	defer service.Close()
	p := &Pool{Timeout: time.Minute, Backlog: &Backlog{}, Dial: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("tcp", service.Listener.Addr().String())
	}}
	resp, err := p.RoundTrip(httptest.NewRequest("GET", "/", nil))
	close(rest)
	if err != nil {
		t.Fatal(err)
	}
	x := resp.Body.(*exchange)
	defer x.finish(false)
	_ = x.conn.raw.Control(func(fd uintptr) {
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_QUICKACK, 0) // as after reuse
		_, _ = io.ReadAll(x.body)
		if quick, err := syscall.GetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_QUICKACK); quick != 1 {
			t.Errorf("got TCP_QUICKACK %d, %v; want 1", quick, err)
		}
	})
}
