package service

import (
	"context"
	"net/http"

	"github.com/berth/berth/internal/keywork"
	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/peertls"
	"github.com/berth/berth/placement"
)

// This file carries the messages of lookupclient.Key.Send between processes.

// newPost returns the Post of this process.
func (s *Service) newPost(client *lookupclient.Client) *keywork.Post {
	do := func(id placement.Identity, req *http.Request) (*http.Response, error) { return s.Router().Do(id, req) }
	return keywork.NewPost(do, func(ctx context.Context) (values []string, _ error) {
		members, err := client.Members(ctx, lookupclient.MemberFilter{})
		for _, m := range members {
			values = append(values, m.Labels[keywork.Label])
		}
		return values, err
	})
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
		case s.post.Admit(w, req, trust.Admit):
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
