package service

import (
	"context"
	"fmt"
	"maps"
	"net/http"

	"github.com/berth/berth/internal/keywork"
	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/peertls"
	"github.com/berth/berth/placement"
)

// This file carries the messages of lookupclient.Key.Send between processes.

var errNoRoomForPost = fmt.Errorf("the service needs a label of its own to send messages: set at most %d in Member.Labels", placement.MemberLabelsMax-1)

// openPost returns the Post of this process, and makes the member of config send its messages through that
// Post. If a kind has jobs or messages, it also adds the label by which receivers recognize this process as a
// member. If the application's labels leave no room for that one, the member still joins, but cannot send messages.
func (s *Service) openPost(client *lookupclient.Client, config *lookupclient.MemberConfig) *keywork.Post {
	do := func(id placement.Identity, req *http.Request) (*http.Response, error) { return s.Router().Do(id, req) }
	post := keywork.NewPost(do, func(ctx context.Context) (values []string, _ error) {
		members, err := client.Members(ctx, lookupclient.MemberFilter{})
		for _, m := range members {
			values = append(values, m.Labels[keywork.Label])
		}
		return values, err
	})
	if len(config.Labels) >= placement.MemberLabelsMax {
		private.Of(config).SetDeliver(func(context.Context, jobrow.Delivery) (jobrow.Ack, error) { return jobrow.Ack{}, errNoRoomForPost })
		return post
	}
	private.Of(config).SetDeliver(post.Deliver)
	if private.Of(config).HasJobs() {
		labels := map[string]string{}
		maps.Copy(labels, config.Labels)
		labels[keywork.Label] = post.LabelValue()
		config.Labels = labels
	}
	return post
}

// serveDeliveries returns the handler for the port that the other processes call. It serves deliveries
// itself, and passes all other requests to next. A delivery has no user's credentials, so it must not reach
// the application's middleware, which would reject it.
func (s *Service) serveDeliveries(trust *peertls.Trust, next http.Handler) http.Handler {
	routed := s.Router().Handler(keywork.ReceiverOf, func(w http.ResponseWriter, req *http.Request, a *lookupclient.Activation) {
		keywork.Serve(w, req, private.Of(a).Receive)
	})
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		switch {
		case !keywork.IsDelivery(req):
			next.ServeHTTP(w, req)
		case !s.post.Admit(w, req):
		// The receiver's code trusts the sender's identity, so the certificate must allow the sender's kind
		// too.
		case !trust.Admit(w, req, keywork.SenderOf(req).Kind):
		case !trust.Admit(w, req, keywork.ReceiverOf(req).Kind):
		default:
			routed.ServeHTTP(w, req)
		}
	})
}

// refuseDeliveries returns the handler for a port that only clients use. It responds to a delivery with
// status 404, and passes all other requests to next.
func refuseDeliveries(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if keywork.IsDelivery(req) {
			http.NotFound(w, req)
			return
		}
		next.ServeHTTP(w, req)
	})
}
