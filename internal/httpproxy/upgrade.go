package httpproxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
)

// errUpgraded makes ReverseProxy return. It would drop what the client has sent early, and keep the
// request, two large buffers and three more goroutines for as long as the connection lasts.
var errUpgraded = errors.New("the exchange has taken over the response")

// takeUpgrade takes a response with status 101 from ReverseProxy.
func (x *exchange) takeUpgrade(resp *http.Response) error {
	got := resp.Header.Get("Upgrade")
	if _, ok := resp.Body.(io.ReadWriteCloser); !ok || !strings.EqualFold(got, x.protocol) {
		return fmt.Errorf("the server switched to protocol %q, but the client requested %q", got, x.protocol)
	}
	x.upgrade = new(*resp)
	resp.Body = http.NoBody
	return errUpgraded
}

// serveUpgrade opens a tunnel, and waits for it unless it comes from [WithTunnel].
func (x *exchange) serveUpgrade() {
	ctx := x.in.Context()
	t := TunnelOf(ctx)
	if t != nil {
		x.openTunnel(t)
		return
	}
	t = &Tunnel{}
	defer context.AfterFunc(ctx, t.End)()
	x.openTunnel(t)
	t.Wait()
}

func (x *exchange) openTunnel(t *Tunnel) {
	resp := x.upgrade
	server := resp.Body.(io.ReadWriteCloser)
	client, buffers, err := http.NewResponseController(x.client).Hijack()
	if err != nil {
		_ = server.Close()
		x.proxy.Fail(x.client, x.in, fmt.Errorf("switch protocols: %w", err))
		return
	}
	x.moveHeaders(resp)
	resp.Header, resp.Body = x.header, nil
	if resp.Write(buffers) != nil || buffers.Flush() != nil { // the client has gone
		_ = client.Close()
		_ = server.Close()
		return
	}
	early, _ := buffers.Peek(buffers.Reader.Buffered())
	t.open(WithRestartCode(client, x.in, t.ended.Load), early, server)
}
