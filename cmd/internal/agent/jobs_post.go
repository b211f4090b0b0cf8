package agent

import (
	"context"
	"net/http"

	"github.com/berth/berth/internal/keywork"
	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient"
)

// This file connects the agent's ports to the [keywork.Post] that carries messages.

// postLabels returns the values of [keywork.Label] of all members.
func postLabels(ctx context.Context, client *lookupclient.Client) (values []string, _ error) {
	members, err := client.Members(ctx, lookupclient.MemberFilter{})
	for _, m := range members {
		values = append(values, m.Labels[keywork.Label])
	}
	return values, err
}

// serveDelivery handles a request that claims to be a delivery. forPeers indicates that it has arrived at the
// port for other agents, the only one that accepts deliveries.
func (f *frontend) serveDelivery(w http.ResponseWriter, req *http.Request, forPeers bool) {
	if !forPeers {
		http.NotFound(w, req)
		return
	}
	if !f.post.Admit(w, req, f.trust.Admit) {
		return
	}
	f.serveOnOwner(w, req, keywork.ReceiverOf, func(w http.ResponseWriter, req *http.Request, a *lookupclient.Activation) {
		keywork.Serve(w, req, private.Of(a).Receive)
	})
}
