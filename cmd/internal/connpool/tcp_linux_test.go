package connpool

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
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
	p := &Pool{Timeout: time.Minute, IsUnaccepted: IsUnaccepted, Dial: func(context.Context, string, string) (net.Conn, error) {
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

// The service keeps its end open, and reads the body only after the pool's end is gone.
func TestPool_CloseFreesPortAndLosesNoData(t *testing.T) {
	for _, status := range []string{"200 OK", "200 OK\r\nConnection: close"} { // closed by the sweep, and immediately
		listener, err := net.Listen("tcp4", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = listener.Close() }()
		var near, far net.Conn
		p := &Pool{Timeout: time.Minute, IsUnaccepted: IsUnaccepted, Unread: Unread}
		p.Dial = func(context.Context, string, string) (_ net.Conn, err error) {
			if near, err = net.Dial("tcp", listener.Addr().String()); err != nil {
				return nil, err
			}
			if far, err = listener.Accept(); err != nil {
				return nil, err
			}
			_, err = io.WriteString(far, "HTTP/1.1 "+status+"\r\nContent-Length: 1\r\n\r\n")
			return near, err
		}
		body := strings.Repeat("b", 20_000)
		resp, err := p.RoundTrip(httptest.NewRequest("POST", "/", strings.NewReader(body)))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = far.Close() }()
		<-resp.Body.(*exchange).upload.done
		_, _ = io.WriteString(far, "a")
		_, _ = io.ReadAll(resp.Body)
		for deadline := time.Now().Add(20 * time.Second); hasSocket(t, near); time.Sleep(shortIdle) {
			if time.Now().After(deadline) {
				t.Fatalf("after %s: the connection still holds its port", status)
			}
		}
		if got, err := io.ReadAll(far); err != nil || !strings.HasSuffix(string(got), body) {
			t.Errorf("after %s: the service read %d bytes and %v, want the whole request and EOF", status, len(got), err)
		}
	}
}

// hasSocket reports whether the kernel has a socket with the addresses of conn, in any state.
func hasSocket(t *testing.T, conn net.Conn) bool {
	table, err := os.ReadFile("/proc/net/tcp")
	if err != nil {
		t.Fatal(err)
	}
	local, remote := conn.LocalAddr().(*net.TCPAddr), conn.RemoteAddr().(*net.TCPAddr)
	return regexp.MustCompile(fmt.Sprintf(`:%04X \w+:%04X `, local.Port, remote.Port)).Match(table)
}
