// Package httproute sends HTTP requests to the owner of an identity, and serves them inside the
// owner's activation. A request carries the epoch. It is retried only if it was certainly not
// handled: no connection could be made, or the receiver rejected it before its handler started.
//
// With [Router.Handler], every process of a service accepts every request, and forwards those that
// it does not own:
//
//	router := &httproute.Router{Client: client, Member: member}
//	mux.Handle("/carts/{key...}", router.Handler(httproute.PathValue("cart", "key"),
//		func(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
//			… // a.Value is the state; fence writes with a.Epoch
//		}))
//
// [Wrap] puts a whole framework behind such a handler. Call [Router.Shutdown] before the process exits.
//
// [Router.Do] calls an owner directly, and [Router.Forward] is a gateway that owns nothing. Set
// Config.Cache on the client, or each request also costs a call to the cluster.
//
// As for any client, net/http itself resends a request that HTTP defines as idempotent (GET, HEAD,
// OPTIONS, TRACE, or one with an Idempotency-Key or X-Idempotency-Key header) if a reused
// connection breaks. Such a request may be handled twice by one owner. The router never takes it to
// a second owner, and never reports it as not handled.
package httproute
