package agent

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/busiest"
	"github.com/berth/berth/internal/httpproxy"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/peertls"
	"github.com/berth/berth/placement"
)

const (
	headerRoute   = "Berth-Route"   // of package httproute
	headerRelease = "Berth-Release" // in a response of the service
)

// forwardMargin is how much longer a forwarder waits for a response than the owner's agent does, so
// that the client gets the owner's status.
const forwardMargin = 5 * time.Second

// A request waits for an owner for as long as a graceful stop may take, within these bounds.
const ownerWaitMin, ownerWaitMax = 15 * time.Second, 2 * time.Minute

// frontend handles the requests of clients and of other agents.
type frontend struct {
	table     *routeTable
	report    *reporter
	router    httproute.Router     // without a member
	transport *httpproxy.Transport // of router
	peers     *peerList
	polls     *pollMover
	usage     *usageTable
	creator   *creator
	trust     *peertls.Trust // nil without TLS
	busy      busiest.Keys
	accessLog bool

	backend atomic.Pointer[backend]
}

// backend is where requests go during one phase of the service's life.
type backend struct {
	proxy  *serviceProxy        // nil unless the service is ready
	member *lookupclient.Member // nil unless it has joined
	keyed  http.Handler         // for requests that have a key

	keyedOnly bool // the service is about to stop
}

func newFrontend(c *Config, table *routeTable, client *lookupclient.Client, trust *peertls.Trust, report *reporter) *frontend {
	transport := &httpproxy.Transport{Base: trust.Transport()}
	transport.Base.ResponseHeaderTimeout = c.ResponseTimeout + forwardMargin
	f := &frontend{table: table, transport: transport, trust: trust, report: report, accessLog: c.AccessLog}
	f.peers = newPeerList(c, client, report)
	f.polls = &pollMover{grace: cmp.Or(c.EndGetAfter, c.RepeatGetAfter), repeats: c.EndGetAfter == 0, peers: f.peers, blocked: map[placement.Identity]*blockedKey{}}
	f.usage = &usageTable{client: client, report: report, keys: map[placement.Identity]*keyUsage{}}
	f.creator = &creator{config: c, client: client, peers: f.peers, usage: f.usage, report: report, stopped: make(chan struct{})}
	f.creator.reserve = table.renewalReserve(c.Member.Capacity)
	f.creator.delaysCordon = table.hasRenewals() && table.createsAllKinds()
	f.router = httproute.Router{Client: client, Transport: transport, Scheme: "http", ErrorHandler: report.routingError}
	f.router.OwnerTimeout = min(max(c.LeaveTimeout, ownerWaitMin), ownerWaitMax)
	if trust != nil {
		f.router.Scheme = "https"
	}
	f.attach(nil, nil)
	return f
}

// attach directs new requests to a service and its member. Either may be nil.
func (f *frontend) attach(proxy *serviceProxy, member *lookupclient.Member) {
	b := &backend{proxy: proxy, member: member, keyed: f.router.Standby(identityOf)}
	if member != nil {
		router := f.router
		router.Member = member
		b.keyed = router.Handler(identityOf, func(w http.ResponseWriter, req *http.Request, a *lookupclient.Activation) {
			f.serveOwned(b, w, req, a)
		})
		b.keyed = f.polls.wrap(b.keyed)
	}
	f.backend.Store(b)
}

// detachKeyless directs new requests without a key to other agents.
func (f *frontend) detachKeyless() {
	b := *f.backend.Load()
	b.keyedOnly = true
	f.backend.Store(&b)
}

// memberState returns the zero value if there is no member.
func (f *frontend) memberState() (s lookupclient.MemberState) {
	if member := f.backend.Load().member; member != nil {
		s = member.State()
	}
	return s
}

func identityOf(req *http.Request) placement.Identity { return accessOf(req).target.id }

// handler returns the handler of a listener. If other agents do not use that listener, a routing
// header can only be forged, and is dropped.
func (f *frontend) handler(forPeers bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		to, rejected := f.table.match(req)
		isOffer := strings.HasPrefix(req.Header.Get(headerRoute), anyCopyPrefix)
		if !forPeers || (to.id.Key == "" && !isOffer) {
			delete(req.Header, headerRoute)
		}
		x := &access{ResponseWriter: w, report: f.report, req: req, target: to, fromAgent: req.Header[headerRoute] != nil}
		x.start()
		defer x.finish(f.accessLog)
		if rejected != nil {
			f.report.respond(x, rejected.status, rejected.text)
		} else if !forPeers || f.trust.Admit(x, req, to.id.Kind) {
			f.serve(x, req.WithContext(context.WithValue(req.Context(), accessKey{}, x)), to)
		}
		x.returned = true
	})
}

func (f *frontend) serve(w http.ResponseWriter, req *http.Request, to target) {
	if req.Header[headerRoute] == nil {
		addForwardedFor(req)
	}
	// After an upgrade to h2c, the client could send any request past the routes.
	if upgrade := req.Header["Upgrade"]; len(upgrade) != 1 || !strings.EqualFold(upgrade[0], "websocket") {
		delete(req.Header, "Upgrade")
	}
	if to.creation != nil {
		if _, inBody := to.creation.source.(jsonField); inBody {
			req.Header.Set("Accept-Encoding", "identity")
		}
	}
	if to.id.Key == "" {
		f.serveKeyless(w, req, to)
		return
	}
	if !to.secret {
		f.busy.Observe(to.id)
	}
	f.usage.enter(to.id)
	defer f.usage.leave(to.id)
	if req.Header["Upgrade"] != nil {
		f.serveSocket(w, req, to.id)
		return
	}
	f.backend.Load().keyed.ServeHTTP(w, req)
}

// serveOwned serves a request for a key of this agent.
func (f *frontend) serveOwned(b *backend, w http.ResponseWriter, req *http.Request, a *lookupclient.Activation) {
	leftState := true // unless a response shows otherwise
	defer func() { f.usage.record(a, leftState) }()
	finish := func() {}
	if accessOf(req).target.creation != nil {
		finish = f.creator.expect()
		defer finish()
	}
	f.callService(b, w, req, a, func(resp *http.Response) {
		finish()
		if to := accessOf(req).target; to.secret {
			f.usage.followCookie(a.Identity, to.creation, resp)
		}
		if resp.StatusCode < http.StatusBadRequest {
			f.creator.confirm(a)
		}
		ended := accessOf(req).target.releases && isSuccess(resp.StatusCode)
		if ended || strings.EqualFold(resp.Header.Get(headerRelease), "true") {
			f.usage.release(a, releaseService)
		} else if isRejection(resp.StatusCode) || req.Method == http.MethodOptions {
			leftState = false
		}
	})
}

// callService passes a request to this agent's service. a is nil if it has no key. Before the client
// sees the response, callService places the key that it may have, and then calls onResponse.
func (f *frontend) callService(b *backend, w http.ResponseWriter, req *http.Request, a *lookupclient.Activation, onResponse func(*http.Response)) {
	begin := time.Now()
	b.proxy.serveInspected(w, req, a, func(resp *http.Response) error {
		f.report.serviceSeconds.Observe(time.Since(begin).Seconds())
		if to := accessOf(req).target; to.creation != nil {
			if err := f.creator.adopt(req.Context(), b.member, to, resp); err != nil {
				return err
			}
		}
		onResponse(resp)
		delete(resp.Header, headerRelease)
		return nil
	})
}

// addForwardedFor appends the client's address to X-Forwarded-For.
func addForwardedFor(req *http.Request) {
	const name = "X-Forwarded-For"
	if host, _, err := net.SplitHostPort(req.RemoteAddr); err == nil {
		req.Header[name] = []string{strings.Join(append(req.Header[name], host), ", ")}
	}
}
