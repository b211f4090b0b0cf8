package agent

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/berth/berth/cmd/internal/agent/routes"
	"github.com/berth/berth/lookupclient/httproute"
)

// If a kind's settings exclude an agent, it offers a request that may create a key to the others. If
// none takes the offer, it serves the request itself, because many such requests create no key.
//
// Only an offer is declined because of the settings. Any other forwarder, such as a gateway, cannot
// serve the request itself, so the agent that gets its request makes the offer.

const (
	// offerPrefix begins the attempt ID of an offer.
	offerPrefix = "offer-"
	// offerPause is how long an agent makes no offer for a kind after all others have declined one.
	// Otherwise each request in a full fleet would visit copiesMax agents.
	offerPause = time.Second
)

// offer forwards a request to another agent that may own its new key. If none takes it, offer returns
// false, has not responded, and leaves the whole body in req.
func (f *frontend) offer(w http.ResponseWriter, req *http.Request, to routes.Target) (responded bool) {
	kind := to.Creation.Kind
	if at, ok := f.offerDeclinedAt.Load(kind); ok && time.Since(at.(time.Time)) < offerPause {
		return false
	}
	transport := anyCopyTransport{
		transport: f.transport, peers: f.peers, kind: to.ID.Kind,
		attemptPrefix: offerPrefix, required: f.creator.requiredLabels(kind),
	}
	if len(transport.candidates(req.Context())) == 0 {
		return false
	}
	body, replayable, err := retainBody(req)
	if err != nil {
		f.report.routingError(w, req, fmt.Errorf("%w: read the request: %w", httproute.ErrInvalid, err))
		return true
	}
	if !replayable { // an agent that declines would consume it
		return false
	}

	proxy := f.anyCopyProxy(transport)
	isDeclined := false
	proxy.Fail = func(w http.ResponseWriter, req *http.Request, err error) {
		if isDeclined = errors.Is(err, errNoInstance); !isDeclined {
			f.report.routingError(w, req, err)
		}
	}
	req.Body = body()
	proxy.ServeHTTP(w, req)
	if !isDeclined {
		return true
	}
	f.offerDeclinedAt.Store(kind, time.Now())
	req.Body = body()
	return false
}
