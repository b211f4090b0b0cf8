package agent

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
)

// declaresStrayBody reports whether the headers of resp describe a body that its status forbids.
// Some servers, such as gunicorn, send that body. On a reused connection, another client would get
// it as its response.
func declaresStrayBody(resp *http.Response) bool {
	if resp.StatusCode != http.StatusNoContent && resp.StatusCode != http.StatusNotModified {
		return false
	}
	length := resp.Header.Get("Content-Length")
	hasLength := length != "" && length != "0"
	return hasLength || len(resp.TransferEncoding) > 0
}

// strayBodyGuard keeps an [http.Transport] from reusing a connection on which a forbidden body may
// arrive. That is so after any HEAD. The transport pools a connection before its caller sees the
// status, so once a response has declared such a body, the guard prevents all reuse.
type strayBodyGuard struct {
	pooled, unpooled uploadTransport
	declared         atomic.Bool
}

func newStrayBodyGuard(pooled *http.Transport) *strayBodyGuard {
	unpooled := pooled.Clone()
	unpooled.MaxIdleConnsPerHost = -1 // DisableKeepAlives would add a header to each request
	unpooled.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		return pooled.DialContext(ctx, network, address) // which newRun replaces
	}
	return &strayBodyGuard{pooled: uploadTransport{pooled}, unpooled: uploadTransport{unpooled}}
}

// RoundTrip implements [http.RoundTripper].
func (g *strayBodyGuard) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.Method == http.MethodHead || g.declared.Load() {
		return g.unpooled.RoundTrip(req)
	}
	resp, err := g.pooled.RoundTrip(req)
	if err == nil && declaresStrayBody(resp) {
		g.declared.Store(true)
	}
	return resp, err
}
