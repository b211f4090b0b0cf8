package streams

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

var errNoServer = errors.New("nothing listens at the address")

func TestDial_FailsIfThePeerIsGone(t *testing.T) {
	const dialTimeout = 2 * time.Second
	for name, x := range map[string]struct {
		fault func(*network)
		want  time.Duration
	}{
		"killed":   {func(n *network) { n.port.close(); n.breakAll() }, 0},
		"stopping": {func(n *network) { _ = n.listener.Close() }, 0},
		"unreachable or frozen": {func(n *network) {
			n.connections()[0].setPaused(true)
			n.beforeConnect = func(waited time.Duration) error {
				time.Sleep(dialTimeout - waited)
				return errNoServer
			}
		}, dialTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, n *network) {
				n.pair()
				x.fault(n)
				began := time.Now()
				if _, err := n.dial(); !errors.Is(err, errNoServer) || time.Since(began) != x.want {
					t.Errorf("got %v after %v, want the error of a new connection after %v", err, time.Since(began), x.want)
				}
			})
		})
	}
}

func TestDial_MovesToANewConnection(t *testing.T) {
	for name, x := range map[string]struct {
		cause        func(*network)
		keepsStreams bool
	}{
		"broken":                 {func(n *network) { n.breakAll() }, false},
		"lost":                   {func(n *network) { n.connections()[0].setPaused(true) }, true},
		"old":                    {func(n *network) { time.Sleep(n.dialer.ReuseMax) }, true},
		"dialer's files changed": {func(n *network) { n.dialerFiles.Add(1) }, true},
		"server's files changed": {func(n *network) { n.serverFiles.Add(1) }, true},
		"full": {func(n *network) {
			for range streamsMax - 1 {
				n.pair()
			}
			n.wantConnections(1)
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, n *network) {
				oldClient, oldServer := n.pair()
				x.cause(n)
				for range 2 {
					client, server := n.pair()
					wantExchange(t, client, server)
				}
				n.wantConnections(2)
				if x.keepsStreams {
					n.connections()[0].setPaused(false)
					wantExchange(t, oldClient, oldServer)
				}
			})
		})
	}
}

func TestDial_FailsIfTheServerClosesTheStreamUnused(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		n.pair()
		go func() {
			conn, _ := n.listener.Accept()
			_ = conn.Close()
		}()
		if _, err := n.dial(); !errors.Is(err, errRefused) {
			t.Errorf("got %v, want errRefused", err)
		}
		n.pair()
		n.wantConnections(1)
	})
}

func TestDial_CanceledHandshakeFailsNoOtherDial(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		n.beforeConnect = func(time.Duration) error {
			if ctx.Err() != nil {
				return nil
			}
			<-ctx.Done()
			return ctx.Err()
		}
		go func() { _, _ = n.dialer.Dial(ctx, "tcp", "owner:1") }()
		synctest.Wait()
		n.pair()
	})
}

func TestDial_PeerWithoutStreams(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		const dials, handshake = 50, 100 * time.Millisecond
		n.protocol, n.delay = "", handshake/4
		began := time.Now()
		var dialing sync.WaitGroup
		for range dials {
			dialing.Go(func() {
				if conn, err := n.dial(); err != nil || hasStreams(conn) {
					t.Errorf("got %T and %v, want a connection of its own", conn, err)
				}
			})
		}
		dialing.Wait()
		n.wantConnections(dials)
		if took := time.Since(began); took > 2*handshake {
			t.Errorf("the dials took %v, want at most two handshakes of %v", took, handshake)
		}
	})
}

func TestConnection_ClosesWithoutStreams(t *testing.T) {
	for name, use := range map[string]func(*network){
		"after the last": func(n *network) {
			client, _ := n.pair()
			_ = client.Close()
		},
		"if the dialer opens none": func(n *network) {
			go func() { _, _ = n.listener.Accept() }()
			_, _ = n.connect(context.Background(), "", 0)
			time.Sleep(unusedMax)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, n *network) {
				use(n)
				synctest.Wait()
				if _, err := n.connections()[0].Write(nil); !errors.Is(err, net.ErrClosed) || len(n.dialer.current) > 0 {
					t.Errorf("got %v and %d known addresses, want a closed connection and none", err, len(n.dialer.current))
				}
			})
		})
	}
}
