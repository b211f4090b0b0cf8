package agent

import (
	"context"
	"fmt"
	"maps"
	"net/http"

	"github.com/berth/berth/internal/keywork"
	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// This file sends the messages of the service's keys to other agents, and accepts those from other agents.

var errNoRoomForPost = fmt.Errorf("the agent needs a label of its own to send messages: use --label at most %d times", placement.MemberLabelsMax-1)

// hasRoomForPost reports whether the user's labels leave room for [keywork.Label]. If they do not, the agent
// still joins, but cannot send messages.
func (r *run) hasRoomForPost() bool { return len(r.config.Member.Labels) < placement.MemberLabelsMax }

// announcePost returns the member's labels together with [keywork.Label], by which receivers recognize this
// agent as a member. The label is added even if no State has jobs yet, because such a State may open after
// the join.
func (r *run) announcePost(labels map[string]string) map[string]string {
	if !r.hasRoomForPost() {
		return labels
	}
	all := map[string]string{}
	maps.Copy(all, labels)
	all[keywork.Label] = r.front.post.LabelValue()
	return all
}

// postLabels returns the values of [keywork.Label] of all members.
func postLabels(ctx context.Context, client *lookupclient.Client) (values []string, _ error) {
	members, err := client.Members(ctx, lookupclient.MemberFilter{})
	for _, m := range members {
		values = append(values, m.Labels[keywork.Label])
	}
	return values, err
}

// deliver implements [runner.Config.Deliver].
func (r *run) deliver(ctx context.Context, d jobrow.Delivery) (jobrow.Ack, error) {
	if !r.hasRoomForPost() {
		return jobrow.Ack{}, errNoRoomForPost
	}
	return r.front.post.Deliver(ctx, d)
}

// serveDelivery handles a request that claims to be a delivery. forPeers indicates that it has arrived at the
// port for other agents, the only one that accepts deliveries. A delivery is never forwarded, because its
// sender has already looked up the receiver's owner.
func (f *frontend) serveDelivery(w http.ResponseWriter, req *http.Request, forPeers bool) {
	if !forPeers || req.Header[headerRoute] == nil {
		http.NotFound(w, req)
		return
	}
	if !f.post.Admit(w, req) {
		return
	}
	// The receiver's code trusts the sender's identity, so the certificate must allow that kind too.
	if !f.trust.Admit(w, req, keywork.ReceiverOf(req).Kind) || !f.trust.Admit(w, req, keywork.SenderOf(req).Kind) {
		return
	}
	f.serveOnOwner(w, req, keywork.ReceiverOf, func(w http.ResponseWriter, req *http.Request, a *lookupclient.Activation) {
		keywork.Serve(w, req, func(ctx context.Context, d jobrow.Delivery) (jobrow.Ack, error) { return f.receive(ctx, a, d) })
	})
}

// receive passes a delivery to the State of its receiver, and returns the ack once the State has stored the
// delivery.
func (f *frontend) receive(ctx context.Context, a *lookupclient.Activation, d jobrow.Delivery) (jobrow.Ack, error) {
	row := linkedRow{f.links.Load(), f.keys, a}
	defer row.Enter(true)()
	defer private.Of(a).BeginStoredWork()()
	ack, err := row.Receive(ctx, d)
	if ack.WaitsForReceiver() {
		f.report.warn(jobrow.WaitSummary, "identity", d.To, "from", d.From, "error", ack.Failure)
	}
	return ack, err
}
