package lease

import "time"

// Holder is a server's side of the read-lease protocol (H1, H2).
//
// A Holder and its incarnation exist only in memory, so a restarted process inherits no leases,
// requests or acknowledgements (H5). A process that reopens its state must also create a new Holder
// and discard its [Lease], because its published index may go backward.
//
// A Holder is not safe for concurrent use. Readers use the immutable [Lease] instead.
type Holder struct {
	incarnation uint64
	requests    RequestTracker
	renewAt     Instant // when to renew; only valid if granted is set
	granted     bool
}

// NewHolder returns the holder for a process. incarnation must be a nonzero random number. Nonces
// start from it, so that a grant sent to a previous incarnation of the server matches no request of
// this one.
func NewHolder(incarnation uint64) *Holder {
	return &Holder{incarnation: incarnation, requests: NewAsking(incarnation)}
}

// Incarnation returns the number that identifies the holder in requests and acknowledgements. An
// acknowledgement must carry a published index, which every later local read sees, and never the
// index that Raft reports as applied (H4).
func (h *Holder) Incarnation() uint64 { return h.incarnation }

// Request records a new request and returns its nonce. Call it just before sending the request
// (H1). It returns false if another request is outstanding.
func (h *Holder) Request(now Instant) (nonce uint64, ok bool) { return h.requests.Ask(now) }

// GiveUp abandons the outstanding request after a refusal or a timeout.
func (h *Holder) GiveUp() { h.requests.GiveUp() }

// Granted handles a grant and returns the lease that replaces the previous one. The lease is
// measured from when the request was sent. Granted returns false if g is not the response to the
// outstanding request (H2).
func (h *Holder) Granted(g Grant) (Lease, bool) {
	asked, ok := h.requests.Answered(g.Nonce)
	if !ok {
		return Lease{}, false
	}
	h.granted, h.renewAt = true, asked.Add(g.ReadLease/4)
	return Lease{Expiry: asked.Add(g.ReadLease), Floor: g.Floor}, true
}

// Again discards the outstanding request and the renewal time, so that a new request is due
// immediately.
func (h *Holder) Again() {
	h.requests.GiveUp()
	h.granted = false
}

// Due reports whether the caller should send a request: none is outstanding, and either there is no
// lease or a quarter of it has elapsed.
func (h *Holder) Due(now Instant) bool {
	return !h.requests.Outstanding() && (!h.granted || now >= h.renewAt)
}

// Waiting returns how long the outstanding request has been waiting, or zero if there is none.
func (h *Holder) Waiting(now Instant) time.Duration {
	if !h.requests.Outstanding() {
		return 0
	}
	return max(0, now.Sub(h.requests.Asked()))
}
