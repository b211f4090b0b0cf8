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
// [Wrap] puts a whole framework behind such a handler. If middleware is around the handler instead, the
// server needs [Outermost]. Call [Router.Shutdown] before the process exits.
//
// [Router.Do] calls an owner directly, and [Router.Forward] is a gateway that owns nothing. Set
// Config.Cache on the client, or each request also costs a call to the cluster.
//
// No write is resent. As for any client, net/http itself resends a read (GET, HEAD, OPTIONS or TRACE) if a
// reused connection breaks. One owner may then handle it once more for each idle connection. The router
// never takes such a request to a second owner, and never reports it as not handled.
//
// # Serial kinds
//
// The router reads a body of up to 1 MiB before the turn, if the body has a Content-Length, is
// application/json, or is a form. It sends a response of up to 16 MiB after the turn, unless the
// handler flushes.
//
// Any other HTTP body is transferred during the turn. If requests wait for that turn, the client
// must transfer 128 KiB in each half of QueueTimeout, which is 5s by default. Otherwise the
// handler's read or write fails with os.ErrDeadlineExceeded.
//
// A handler that reads after a flush, or a transfer that keeps this pace, holds the turn for as
// long as it lasts.
//
// # Forwarding
//
// A WebSocket that ends in the middle of a frame gets no close code.
//
// Callers stop waiting for a frozen owner 200ms after that member has expired, but give it 500ms to
// 1s to respond. A request that was sent then fails with [ErrOutcomeUnknown], and one that still
// waits for a connection goes to the next owner. Without Config.Cache, callers wait about a second
// longer. So they do after an owner has released the placement, because its response may be in flight.
// A request gets up to 15s more while the owner's process rejects other requests.
//
// Middleware also runs for attempts that are rejected or forwarded. A wrapped Transport must pass
// on the request's context, which tells the router whether the request was sent. It should use
// HTTP/1.1 for requests with trailers or Upgrade, which cannot share an HTTP/2 connection.
//
// A process buffers 64 MiB for retries and turns. Past that limit, it retains only 1 MiB of each
// body, bodies are transferred during the turn, and an HTTP/2 upload that waits for a turn can
// block others on its connection.
package httproute
