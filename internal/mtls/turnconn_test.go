package mtls

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"github.com/berth/berth/internal/testing/must"
)

// echoPort is a server's port in virtual time. It echoes one byte on each connection.
type echoPort struct {
	net.Listener
	raw            *bufconn.Listener
	server, client *Keys
	turns          *turns // nil if the port has none
}

func withEchoPort(t *testing.T, from Callers, test func(*testing.T, *echoPort)) {
	synctest.Test(t, func(t *testing.T) {
		a := authority(t)
		p := &echoPort{raw: bufconn.Listen(256), server: open(t, a, "s1", "s1"), client: open(t, a, "s2", "s2")}
		p.server.AdmitServers(func(*x509.Certificate) error { return nil })
		p.Listener = p.server.Listener(p.raw, from)
		if l, ok := p.Listener.(*listener); ok {
			if inner, ok := l.Listener.(trackingListener).Listener.(*turnListener); ok {
				p.turns = inner.turns
				p.turns.cpus = func() int { return 2 }
			}
		}
		go func() {
			for c, err := p.Accept(); err == nil; c, err = p.Accept() {
				go func() {
					defer c.Close()
					_ = c.SetDeadline(time.Now().Add(time.Minute))
					_, _ = io.CopyN(c, c, 1)
				}()
			}
		}()
		defer time.Sleep(2 * time.Minute)
		defer p.Close()
		test(t, p)
	})
}

// call connects, and delivers the result of an echo.
func (p *echoPort) call(ctx context.Context) <-chan error {
	raw, result := must.Value(p.raw.Dial()), make(chan error, 1)
	go func() {
		c, err := p.client.Client(ctx, raw, "s1")
		if err == nil {
			defer c.Close()
			_, _ = c.Write([]byte("x")) // the read reports any error
			_, err = io.ReadFull(c, make([]byte, 1))
		}
		result <- err
	}()
	synctest.Wait()
	return result
}

func (p *echoPort) waiting() int {
	synctest.Wait()
	p.turns.mu.Lock()
	defer p.turns.mu.Unlock()
	return p.turns.waiting.Len()
}

func TestTurnConn_OnlyClientsOfServersWait(t *testing.T) {
	for from, want := range map[Callers]bool{Members: true, Servers: false, Anybody: false} {
		withEchoPort(t, from, func(t *testing.T, p *echoPort) {
			l := bufconn.Listen(1)
			go l.Dial()
			c := must.Value(p.server.Listener(l, from).Accept())
			tracked := c.(interface{ NetConn() net.Conn }).NetConn().(*trackedConn)
			if _, got := tracked.Conn.(*turnConn); got != want {
				t.Errorf("callers %d: takes turns = %v, want %v", from, got, want)
			}
			must.Succeed(t, <-p.call(t.Context()))
		})
	}
}

// stalledConn is a client's connection that stops after it has sent a number of bytes, and never reads.
type stalledConn struct {
	net.Conn
	ctx  context.Context
	left int
}

func (c *stalledConn) Write(b []byte) (int, error) {
	n, _ := c.Conn.Write(b[:min(len(b), c.left)])
	c.left -= n
	return len(b), nil
}

func (c *stalledConn) Read([]byte) (int, error) {
	<-c.ctx.Done()
	return 0, io.EOF
}

func TestTurnConn_SlowClientHoldsNoTurn(t *testing.T) {
	for name, bytes := range map[string]int{"sends nothing": 0, "sends half a hello": 100, "reads no response": 1 << 20} {
		t.Run(name, func(t *testing.T) {
			withEchoPort(t, Members, func(t *testing.T, p *echoPort) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				go p.client.Client(ctx, &stalledConn{must.Value(p.raw.Dial()), ctx, bytes}, "s1")
				synctest.Wait()
				begin := time.Now()
				if err := <-p.call(ctx); err != nil || time.Since(begin) > 0 {
					t.Errorf("another client got %v after %v, want a response without a wait", err, time.Since(begin))
				}
			})
		})
	}
}

func TestTurnConn_Waits(t *testing.T) {
	for _, c := range []struct {
		name     string
		then     func(p *echoPort, other *turn, giveUp func())
		succeeds bool
	}{
		{"until its turn", func(p *echoPort, other *turn, _ func()) { p.turns.end(other) }, true},
		{"until the client gives up", func(_ *echoPort, _ *turn, giveUp func()) { giveUp() }, false},
		{"until the server stops", func(p *echoPort, _ *turn, _ func()) { p.Close() }, false},
		{"until its limit", func(*echoPort, *turn, func()) { time.Sleep(turnWaitMax) }, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			withEchoPort(t, Members, func(t *testing.T, p *echoPort) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				other := p.turns.request()
				result := p.call(ctx)
				if got := p.waiting(); got != 1 {
					t.Fatalf("%d handshakes wait, want 1", got)
				}
				c.then(p, other, cancel)
				if got := p.waiting(); got != 0 {
					t.Errorf("afterwards %d handshakes wait, want none", got)
				}
				if err := <-result; (err == nil) != c.succeeds || Failed(err) {
					t.Errorf("the client got %v; want success = %v, and no TLS alert", err, c.succeeds)
				}
			})
		})
	}
}

// observedSigner calls before for each signature.
type observedSigner struct {
	crypto.Signer
	before func()
}

func (s observedSigner) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	s.before()
	return s.Signer.Sign(random, digest, opts)
}

func TestTurnConn_SignsInTurn(t *testing.T) {
	for name, c := range map[string]struct {
		version uint16
		curves  []tls.CurveID // of the server
		retries bool
	}{
		"TLS 1.3":        {version: tls.VersionTLS13},
		"TLS 1.2":        {version: tls.VersionTLS12},
		"a second hello": {version: tls.VersionTLS13, curves: []tls.CurveID{tls.CurveP521}, retries: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				raw := bufconn.Listen(1 << 16)
				l := newTurnListener(raw, turnsOn(2))
				other := l.turns.request()
				time.AfterFunc(time.Second, func() { l.turns.end(other) })
				go func() {
					client := tls.Client(must.Value(raw.Dial()), &tls.Config{InsecureSkipVerify: true, MaxVersion: c.version})
					_ = client.Handshake() // the server reports any error
				}()
				conn := must.Value(l.Accept()).(*turnConn)
				defer conn.Close()
				own, inTurn := *open(t, authority(t), "s1", "s1").current().certificate, false
				own.PrivateKey = observedSigner{own.PrivateKey.(crypto.Signer), func() { inTurn = conn.turn.Load() != nil }}
				server := tls.Server(conn, &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
					return conn.configInTurn(func() *tls.Config {
						return &tls.Config{Certificates: []tls.Certificate{own}, CurvePreferences: c.curves}
					})
				}})
				must.Succeed(t, server.Handshake())
				if retried := server.ConnectionState().HelloRetryRequest; !inTurn || retried != c.retries {
					t.Errorf("signed in a turn: %v, second hello: %v; want true, %v", inTurn, retried, c.retries)
				}
			})
		})
	}
}
