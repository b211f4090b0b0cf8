package reports

import (
	"maps"
	"slices"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// Key identifies one placement of an identity.
type Key struct {
	placement.Identity
	Epoch placement.Epoch
}

// KeyOf returns the key of h.
func KeyOf(h *apiv1.Held) Key {
	return Key{placement.Identity{Kind: h.GetKind(), Key: h.GetKey()}, placement.Epoch(h.GetEpoch())}
}

// Queue holds the member's reports until the leader has acknowledged them. At most
// window are in flight, so the member's stream never holds a backlog that would delay a
// keepalive. The zero value is an empty queue.
type Queue struct {
	// DelayEnd, if not nil, reports whether a report that ends the epoch of a key must wait.
	DelayEnd func(Key) bool

	open     map[Key]*report
	unsent   []*report // oldest first; may include reports that are no longer open
	sent     []*report // on the current stream, with consecutive nonces; may include closed reports too
	inFlight int       // open reports in sent
	nonce    uint64    // of the newest report that was sent; it only grows
}

// report is a state change of one activation. It is resent until the cluster responds.
type report struct {
	key              Key
	kind             Kind
	inFlight, closed bool
	nonce            uint64        // with which it was last sent; zero before that
	reason           string        // why the activation failed, crashed or was rejected
	firstNonce       uint64        // smaller nonces belong to earlier reports
	sentAt           time.Duration // when it was last sent
}

// Kind is the type of a report. After any report but Ready, the epoch is never used
// again.
type Kind uint8

// The kinds of report.
const (
	Ready            Kind = iota // prepared; becomes active if the cluster accepts
	Released                     // stopped, or will never start
	Crashed                      // stopped after Activation.Fail
	CrashedAfterWork             // the same, and it had done useful work
	Failed                       // Kind.Activate failed
	Refused                      // not attempted
	Unknown                      // the identity does not exist
)

// Add queues a report, replacing any open report for the same key. The reason comes from the
// application, so it is sanitized: text that cannot be encoded would break every stream that tried
// to carry it.
func (r *Queue) Add(key Key, kind Kind, reason string) {
	if old := r.open[key]; old != nil {
		r.close(old)
	}
	if r.open == nil {
		r.open = map[Key]*report{}
	}
	reason = placement.FitText(reason, placement.ReasonBytesMax)
	x := &report{key: key, kind: kind, reason: reason, firstNonce: r.nonce + 1}
	r.open[key] = x
	r.unsent = append(r.unsent, x)
}

// Len returns the number of open reports, which are those without a response.
func (r *Queue) Len() int { return len(r.open) }

// Keys returns the keys of the open reports.
func (r *Queue) Keys() []Key { return slices.Collect(maps.Keys(r.open)) }

// Has reports whether there is an open report for key.
func (r *Queue) Has(key Key) bool { return r.open[key] != nil }

// Ends reports whether an open report ends the epoch of key.
func (r *Queue) Ends(key Key) bool {
	x := r.open[key]
	return x != nil && x.kind != Ready
}

// Clear discards all reports. No nonce is used again.
func (r *Queue) Clear() { *r = Queue{DelayEnd: r.DelayEnd, nonce: r.nonce} }

// Acknowledge closes the report that the leader has responded to with h, and returns its kind. It
// returns false for a duplicate response to an earlier report.
func (r *Queue) Acknowledge(h *apiv1.Held) (Kind, bool) {
	x := r.open[KeyOf(h)]
	if x == nil || h.GetNonce() < x.firstNonce {
		return 0, false
	}
	r.close(x)
	return x.kind, true
}

// Accept closes the Ready report that was last sent with nonce, and returns its key. It returns
// false if there is none.
func (r *Queue) Accept(nonce uint64) (Key, bool) {
	if len(r.sent) == 0 {
		return Key{}, false
	}
	i := nonce - r.sent[0].nonce
	if i >= uint64(len(r.sent)) || r.sent[i].closed || r.sent[i].kind != Ready {
		return Key{}, false
	}
	x := r.sent[i]
	r.close(x)
	return x.key, true
}

// close discards an open report.
func (r *Queue) close(x *report) {
	delete(r.open, x.key)
	x.closed = true
	if x.inFlight {
		r.inFlight--
	}
	for len(r.sent) > 0 && r.sent[0].closed {
		r.sent[0], r.sent = nil, r.sent[1:]
	}
}

// Requeue queues the reports in flight again, ahead of those that were never sent.
func (r *Queue) Requeue() {
	for _, x := range r.sent {
		x.inFlight = false
	}
	r.unsent = append(r.sent, r.unsent...)
	r.sent = nil
	r.inFlight = 0
}

// RequeueIfSentBy calls Requeue if a report has been in flight since the given time, or for longer.
func (r *Queue) RequeueIfSentBy(at time.Duration) {
	if len(r.sent) > 0 && r.sent[0].sentAt <= at {
		r.Requeue()
	}
}

const (
	// MessageMax is the maximum number of activations in one message.
	MessageMax = 1000
	// window is how many reports may be in flight: enough to keep the leader's log busy.
	window = 4 * MessageMax
)

// Flush sends the reports that fit into the window. The loop calls it once per iteration, so
// reports that arise together share a message and a log entry.
func (r *Queue) Flush(send func(*apiv1.FromMember), clock func() time.Duration) {
	if len(r.unsent) == 0 || r.inFlight == window {
		return
	}
	var confirms, releases []*apiv1.Held
	var crashes, failures []*apiv1.Failure
	now, block := clock(), make([]apiv1.Held, min(len(r.unsent), window-r.inFlight))
	// A bare nonce no longer matches once its report is resent. Repeats therefore get full outcomes,
	// or a leader that takes longer than the resend interval could never confirm anything.
	repeats := false
	var delayed []*report
	for len(r.unsent) > 0 && r.inFlight < window {
		x := r.unsent[0]
		r.unsent[0], r.unsent = nil, r.unsent[1:]
		if x.closed {
			continue
		}
		if x.kind != Ready && r.DelayEnd != nil && r.DelayEnd(x.key) {
			delayed = append(delayed, x)
			continue
		}
		r.nonce++
		repeats = repeats || x.nonce != 0
		x.nonce = r.nonce
		x.sentAt = now
		x.inFlight = true
		r.sent = append(r.sent, x)
		r.inFlight++
		h := &block[0]
		block = block[1:]
		*h = apiv1.Held{Kind: x.key.Kind, Key: x.key.Key, Epoch: uint64(x.key.Epoch), Nonce: r.nonce}
		switch x.kind {
		case Ready:
			confirms = append(confirms, h)
		case Released:
			releases = append(releases, h)
		case Crashed, CrashedAfterWork:
			crashes = append(crashes, &apiv1.Failure{Held: h, Reason: x.reason, Worked: x.kind == CrashedAfterWork})
		case Failed, Refused:
			failures = append(failures, &apiv1.Failure{Held: h, Reason: x.reason, Refused: x.kind == Refused})
		case Unknown:
			failures = append(failures, &apiv1.Failure{Held: h, Reason: x.reason, Refused: true, NoSuchIdentity: true})
		}
	}
	r.unsent = append(r.unsent, delayed...)
	for part := range slices.Chunk(confirms, MessageMax) {
		send(&apiv1.FromMember{Message: &apiv1.FromMember_Confirm{Confirm: &apiv1.Confirm{Held: part, NoncesSuffice: !repeats}}})
	}
	for part := range slices.Chunk(releases, MessageMax) {
		send(&apiv1.FromMember{Message: &apiv1.FromMember_Released{Released: &apiv1.Released{Held: part}}})
	}
	for part := range slices.Chunk(crashes, MessageMax) {
		send(&apiv1.FromMember{Message: &apiv1.FromMember_Released{Released: &apiv1.Released{Crashed: part}}})
	}
	for part := range slices.Chunk(failures, MessageMax) {
		send(&apiv1.FromMember{Message: &apiv1.FromMember_Failed{Failed: &apiv1.Failed{Failures: part}}})
	}
}
