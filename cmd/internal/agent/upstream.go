package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/berth/berth/cmd/internal/connpool"
	"github.com/berth/berth/internal/httpproxy"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
)

// The headers that tell the service what a request is for.
const (
	headerIdentity = "Berth-Identity"
	headerEpoch    = "Berth-Epoch"
)

// upstreamAddress is where the service listens.
type upstreamAddress struct{ network, address string }

// host returns the host for the agent's own requests.
func (u upstreamAddress) host() string {
	if u.network == "unix" {
		return "localhost"
	}
	return u.address
}

// claim returns an error if a process already listens at u. The agent could not kill that process.
// It removes a socket file that a killed service has left.
func (u upstreamAddress) claim(ctx context.Context) error {
	conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, u.network, u.address)
	if err == nil {
		_ = conn.Close()
	}
	if err == nil || errors.Is(err, syscall.EAGAIN) {
		return fmt.Errorf("another process already listens at --upstream %s; stop it, because the agent must start the service itself", u.address)
	}
	if u.network == "unix" && errors.Is(err, syscall.ECONNREFUSED) {
		if info, err := os.Lstat(u.address); err == nil && info.Mode().Type() == fs.ModeSocket {
			return os.Remove(u.address)
		}
	}
	return nil
}

// serviceProxy passes requests to one run of the service.
type serviceProxy struct {
	address      upstreamAddress
	pool         *connpool.Pool
	report       *reporter
	requests     *requestSet
	leavesBodies *atomic.Bool // see [leavesBodies]
	keyless      atomic.Int64 // running requests without a key; the member counts the others
}

// newPool returns a pool that has no Dial yet.
func newPool(responseTimeout time.Duration, report *reporter) *connpool.Pool {
	return &connpool.Pool{Timeout: responseTimeout, Unread: connpool.Unread, OnStrayBytes: func(err error) {
		report.log.Warn("opening a new connection for each request until the service restarts; fix the service, or set --upstream-close", "error", err)
	}}
}

func newServiceProxy(address upstreamAddress, responseTimeout time.Duration, report *reporter) *serviceProxy {
	pool := newPool(responseTimeout, report)
	return &serviceProxy{address: address, pool: pool, report: report, requests: &requestSet{}, leavesBodies: &atomic.Bool{}}
}

// serve proxies a request. a is nil if the request needs no key.
func (p *serviceProxy) serve(w http.ResponseWriter, req *http.Request, a *lookupclient.Activation) {
	p.serveInspected(w, req, a, nil)
}

// serveInspected is like serve. If inspect is not nil, it may change the response before the client
// sees it. Its error goes to [reporter.serviceError].
func (p *serviceProxy) serveInspected(w http.ResponseWriter, req *http.Request, a *lookupclient.Activation, inspect func(*http.Response) error) {
	p.report.served.Inc()
	if a == nil {
		p.keyless.Add(1)
		defer p.keyless.Add(-1)
	}
	running := newRunningRequest(w, req, a)
	if req.Header["Upgrade"] == nil { // an open WebSocket is not work
		p.requests.add(running)
		defer p.requests.remove(running)
	}
	proxy := httpproxy.Proxy{
		Transport: p.pool,
		Rewrite: func(out *http.Request) {
			p.rewrite(out, a)
			running.watchBody(out)
		},
		Fail:    p.report.serviceError,
		Inspect: inspect,
	}
	if poll := pollOf(req); poll != nil {
		poll.serve(proxy, running)
		return
	}
	proxy.ServeHTTP(w, running.req)
}

// delimiterEscaper encodes the characters at which some URL parsers end a segment. The service would
// otherwise read another key than the agent.
var delimiterEscaper = strings.NewReplacer(`\`, "%5C", "#", "%23")

// rewrite runs after the hop-by-hop headers are removed, so a client cannot have the agent's headers
// removed by naming them in Connection.
func (p *serviceProxy) rewrite(out *http.Request, a *lookupclient.Activation) {
	out.URL.Scheme, out.URL.Host = "http", p.address.host()
	out.URL.RawPath = delimiterEscaper.Replace(out.URL.RawPath)
	out.Close = out.ContentLength != 0 && p.leavesBodies.Load()
	header := out.Header
	for name := range header {
		if sameHeader(name, headerIdentity) || sameHeader(name, headerEpoch) {
			delete(header, name)
		}
	}
	if a != nil {
		header[headerIdentity] = []string{a.Identity.Kind + "/" + httproute.EscapeKey(a.Identity.Key)}
		header[headerEpoch] = []string{strconv.FormatUint(uint64(a.Epoch), 10)}
	}
}

// leavesBodies reports whether resp is from Python's http.server. Unless told to close, that server
// takes a body that its handler has not read for the next request, which could even be a hook.
func leavesBodies(resp *http.Response) bool {
	return strings.Contains(resp.Header.Get("Server"), " Python/")
}
