package httpproxy

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
)

// Tunnel joins two upgraded connections. It refers to no request, so an idle one takes little
// memory. It is safe for concurrent use.
type Tunnel struct {
	ended      atomic.Bool // by this process, and not by either end
	halfClosed atomic.Bool

	mu       sync.Mutex
	client   net.Conn // nil unless the tunnel is open
	server   io.ReadWriteCloser
	cleanups []func()
}

type tunnelKey struct{}

// WithTunnel returns a context under which a [Proxy] opens t after an upgrade, and returns without
// waiting for it. net/http then frees the request, its buffers and its goroutine. Each handler
// around the proxy must pass to [Tunnel.AfterClose] what it would do at the end of the request.
func WithTunnel(ctx context.Context, t *Tunnel) context.Context {
	return context.WithValue(ctx, tunnelKey{}, t)
}

// TunnelOf returns the argument of [WithTunnel], or nil.
func TunnelOf(ctx context.Context) *Tunnel {
	t, _ := ctx.Value(tunnelKey{}).(*Tunnel)
	return t
}

// IsOpen reports whether t has been opened and has not closed. t may be nil.
func (t *Tunnel) IsOpen() bool {
	if t == nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.client != nil
}

// AfterClose calls f when t has closed, or immediately if t is not open.
func (t *Tunnel) AfterClose(f func()) {
	t.mu.Lock()
	open := t.client != nil
	if open {
		t.cleanups = append(t.cleanups, f)
	}
	t.mu.Unlock()
	if !open {
		f()
	}
}

// Wait returns when t is not open.
func (t *Tunnel) Wait() {
	closed := make(chan struct{})
	t.AfterClose(func() { close(closed) })
	<-closed
}

// End closes t in the background, now or as soon as it opens. A WebSocket gets close code 1012.
func (t *Tunnel) End() {
	t.ended.Store(true)
	go t.close()
}

// open begins to copy. early is what the client has sent before the upgrade.
func (t *Tunnel) open(client net.Conn, early []byte, server io.ReadWriteCloser) {
	t.mu.Lock()
	t.client, t.server = client, server
	t.mu.Unlock()
	var fromClient io.Reader = client
	if len(early) > 0 {
		fromClient = io.MultiReader(bytes.NewReader(slices.Clone(early)), client)
	}
	go t.copy(server, fromClient)
	go t.copy(client, server)
	if t.ended.Load() {
		t.close()
	}
}

// copy carries one direction. The tunnel closes after an error, or when both have finished.
func (t *Tunnel) copy(dst io.Writer, src io.Reader) {
	_, err := copyIdle(dst, src)
	if errors.Is(err, ErrServerGone) {
		t.ended.Store(true)
	}
	if err != nil || CloseWrite(dst) != nil || t.halfClosed.Swap(true) {
		t.close()
	}
}

// ErrServerGone is the error of an upgraded connection that its transport has abandoned. It has
// the effect of [Tunnel.End].
var ErrServerGone = errors.New("the other server no longer serves the connection")

func (t *Tunnel) close() {
	t.mu.Lock()
	if t.client != nil {
		_ = t.client.Close()
		_ = t.server.Close()
	}
	cleanups := t.cleanups
	t.client, t.server, t.cleanups = nil, nil, nil
	t.mu.Unlock()
	for _, f := range cleanups {
		f()
	}
}

// CloseWrite half-closes conn, or returns [errors.ErrUnsupported].
func CloseWrite(conn io.Writer) error {
	if c, ok := conn.(interface{ CloseWrite() error }); ok {
		return c.CloseWrite()
	}
	return errors.ErrUnsupported
}
