package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"

	"github.com/berth/berth/cmd/internal/agent/link"
	"github.com/berth/berth/internal/jobs"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// This file sends and accepts the deliveries of messages.

var errNoRoomForPost = fmt.Errorf("the agent needs a label of its own to send messages: use --label at most %d times", placement.MemberLabelsMax-1)

// hasRoomForPost reports whether the user's labels leave room for [jobs.Label]. An agent without it still joins.
func (r *run) hasRoomForPost() bool { return len(r.config.Member.Labels) < placement.MemberLabelsMax }

// announcePost returns the member's labels, with the one by which receivers recognize its deliveries. It
// does not wait for a State with jobs, which may open after the join.
func (r *run) announcePost(labels map[string]string) map[string]string {
	if !r.hasRoomForPost() {
		return labels
	}
	all := map[string]string{}
	maps.Copy(all, labels)
	all[jobs.Label] = r.front.post.LabelValue()
	return all
}

// postLabels returns the values of [jobs.Label] of all members.
func postLabels(ctx context.Context, client *lookupclient.Client) (values []string, _ error) {
	members, err := client.Members(ctx, lookupclient.MemberFilter{})
	for _, m := range members {
		values = append(values, m.Labels[jobs.Label])
	}
	return values, err
}

// deliver implements [jobs.Config.Deliver].
func (r *run) deliver(ctx context.Context, d jobs.Delivery) (jobs.Ack, error) {
	if !r.hasRoomForPost() {
		return jobs.Ack{}, errNoRoomForPost
	}
	return r.front.post.Deliver(ctx, d)
}

// serveDelivery handles a delivery on any port. It forwards none: a member sends each to its owner.
func (f *frontend) serveDelivery(w http.ResponseWriter, req *http.Request, forPeers bool) {
	if !forPeers || req.Header[headerRoute] == nil {
		http.NotFound(w, req)
		return
	}
	if !f.post.Admit(w, req) {
		return
	}
	// The receiver's code trusts the sender's identity, so the certificate must allow that kind too.
	if !f.trust.Admit(w, req, jobs.ReceiverOf(req).Kind) || !f.trust.Admit(w, req, jobs.SenderOf(req).Kind) {
		return
	}
	f.serveOnOwner(w, req, jobs.ReceiverOf, func(w http.ResponseWriter, req *http.Request, a *lookupclient.Activation) {
		jobs.Serve(w, req, func(ctx context.Context, d jobs.Delivery) (jobs.Ack, error) { return f.receive(ctx, a, d) })
	})
}

var errNoAck = errors.New("the State's reply has no ack")

// receive has the State of a key store a delivery.
func (f *frontend) receive(ctx context.Context, a *lookupclient.Activation, d jobs.Delivery) (jobs.Ack, error) {
	f.keys.Enter(a.Identity)
	defer f.keys.Leave(a.Identity)
	f.keys.ObserveAlarm(a) // which also lets the State's own calls find the key
	reply, err := callJobs(ctx, f.links.Load(), a, link.Frame{Op: link.OpReceive, Delivery: &d})
	switch {
	case err != nil:
		return jobs.Ack{}, err
	case reply.Ack == nil:
		return jobs.Ack{}, errNoAck
	}
	return *reply.Ack, nil
}
