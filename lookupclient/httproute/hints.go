package httproute

import (
	"net/http"
	"strings"

	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient/internal/route"
)

// This file implements Router.OwnerHints. Only the process at which a request has arrived sets the two
// public headers. It asks the owner for its number, which comes back in a third header with the attempt's
// ID. A handler does not know that ID, so it cannot forge a hint even on an owner without the setting.
// Router.Do does not ask, so the response to a nested call has no hint that a handler could pass on.

const (
	headerReceiver = "Berth-Receiver"
	headerOwner    = "Berth-Owner"
	headerHint     = "Berth-Hint" // "ATTEMPT NUMBER", from an owner to a forwarder
)

// hints sets the headers of one response. The zero value changes nothing.
type hints struct {
	number    string // of this process; empty without Router.OwnerHints
	attempt   string // empty if the request has arrived here
	wantsHint bool
}

// hintsFor returns the hints for a request with the given routing header, which may be the zero value.
func (r *Router) hintsFor(from route.Route) hints {
	if !r.OwnerHints {
		return hints{}
	}
	return hints{private.Of(r.Client).Owners().Number, from.Attempt, from.WantsHint}
}

// setReceiver begins the response to a request that has arrived here, and has no owner's response yet.
func (r *Router) setReceiver(response http.Header) {
	if r.OwnerHints {
		deleteHints(response)
		response[headerReceiver] = []string{private.Of(r.Client).Owners().Number}
	}
}

// setAsOwner replaces whatever hints a handler has set.
func (h hints) setAsOwner(w http.ResponseWriter) {
	if h.number == "" {
		return
	}
	response := w.Header()
	deleteHints(response)
	switch {
	case h.attempt == "":
		response[headerReceiver] = []string{h.number}
		response[headerOwner] = []string{h.number}
	case h.wantsHint:
		response[headerHint] = []string{h.attempt + " " + h.number}
	}
}

// acceptHint removes all hints from the response to an attempt, and then names the owner if that has
// sent its number.
func acceptHint(response http.Header, attempt string) {
	values := response[headerHint]
	deleteHints(response)
	if len(values) != 1 {
		return
	}
	if number, isOwn := strings.CutPrefix(values[0], attempt+" "); isOwn {
		response[headerOwner] = []string{number}
	}
}

func deleteHints(response http.Header) {
	delete(response, headerReceiver)
	delete(response, headerOwner)
	delete(response, headerHint)
}
