package service_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/placement"
)

// suspendedConn reads nothing for a while, like the socket of a client that is suspended.
type suspendedConn struct {
	net.Conn
	until *atomic.Pointer[time.Time]
}

func (c suspendedConn) Read(p []byte) (int, error) {
	if until := c.until.Load(); until != nil {
		time.Sleep(time.Until(*until))
	}
	return c.Conn.Read(p)
}

// newSuspendableTransport returns a transport for HTTP/2, whose windows are larger than the socket's buffers.
func (a *albumService) newSuspendableTransport() (_ *http.Transport, suspend func(time.Duration)) {
	var until atomic.Pointer[time.Time]
	transport := a.newTransport("users")
	transport.Protocols = new(http.Protocols)
	transport.Protocols.SetUnencryptedHTTP2(true)
	transport.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 1 << 30, MaxReceiveBufferPerConnection: 1 << 30}
	dial := transport.DialContext
	transport.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
		conn, err := dial(ctx, network, "w1:80")
		return suspendedConn{conn, &until}, err
	}
	a.t.Cleanup(func() {
		time.Sleep(time.Until(*until.Load()))
		transport.CloseIdleConnections()
	})
	return transport, func(d time.Duration) { until.Store(new(time.Now().Add(d))) }
}

// Over HTTP/2, a write deadline only queues a frame, which a full socket never sends.
func TestStalledSocket_KeepsTheState(t *testing.T) {
	for middleware := range albumMiddleware {
		for name, timeout := range map[string]time.Duration{"stop": 0, "HandlerTimeout": smallTimeout} {
			t.Run(middleware+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					a := startAlbumService(t, lookupclient.Kind{HandlerTimeout: timeout}, middleware, "")
					transport, suspend := a.newSuspendableTransport()
					defer must((&http.Client{Transport: transport}).Get("http://w1" + albumPath("loop"))).Body.Close()
					suspend(5 * time.Minute)
					time.Sleep(smallTimeout + 8*smallStopTimeout)
					a.stopKey("loop")
					if saves, losses := a.saves.Load(), a.losses.Load(); saves != 1 || losses != 0 {
						t.Errorf("got %d saves and %d losses, want one save", saves, losses)
					}
				})
			})
		}
	}
}

// Closing a connection ends its other streams too.
func TestStalledSocket_SparesOtherStreams(t *testing.T) {
	for name, tt := range map[string]struct {
		isMember, savesNothing bool
		stall                  time.Duration
	}{
		"a user who resumes soon": {stall: smallStopTimeout + 3*time.Second},
		"nothing to save":         {savesNothing: true, stall: time.Minute},
		"another member":          {isMember: true, stall: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := newAlbumService(t, lookupclient.Kind{}, "none", "", nil)
				configure := a.configure
				a.configure = func(s *service.Service) {
					configure(s)
					s.PeerListen, s.Member.Address = "", s.Listen // so that members and users share a port
					if tt.savesNothing {
						s.Member.Kinds["album"] = lookupclient.Kind{StopTimeout: smallStopTimeout}
					}
				}
				a.start("w1")
				transport, suspend := a.newSuspendableTransport()
				open := func(style string) io.ReadCloser {
					client := &http.Client{Transport: transport}
					if tt.isMember {
						router := httproute.Router{Client: a.cluster.Client(), Transport: transport}
						client.Transport = router.RoundTripper(placement.Identity{Kind: "album", Key: style})
					}
					return must(client.Get("http://w1" + albumPath(style))).Body
				}
				other := open("pauses")
				defer other.Close()
				defer open("loop").Close()
				suspend(tt.stall)
				a.stopKey("loop")
				if n, err := io.Copy(io.Discard, other); n != int64(len(album)) {
					t.Errorf("the other download ended after %d bytes: %v", n, err)
				}
			})
		})
	}
}
