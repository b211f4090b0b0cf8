package lookupclient

import (
	"slices"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/leaderdial"
	"github.com/berth/berth/placement"
)

// activationKey identifies one placement of an identity.
type activationKey struct {
	placement.Identity
	epoch placement.Epoch
}

func keyOfHeld(h *apiv1.Held) activationKey {
	return activationKey{placement.Identity{Kind: h.GetKind(), Key: h.GetKey()}, placement.Epoch(h.GetEpoch())}
}

func keyOf(a *Activation) activationKey { return activationKey{a.Identity, a.Epoch} }

// reportQueue holds the member's reports until the leader has acknowledged them. At most
// reportWindow are in flight, so the member's stream never holds a backlog that would delay a
// keepalive.
type reportQueue struct {
	open     map[activationKey]*report
	unsent   []*report // oldest first; may include reports that are no longer open
	sent     []*report // on the current stream, with consecutive nonces; may include closed reports too
	inFlight int       // open reports in sent
	nonce    uint64    // of the newest report that was sent; it only grows
}

func newReportQueue(nonce uint64) reportQueue {
	return reportQueue{open: map[activationKey]*report{}, nonce: nonce}
}

// report is a state change of one activation. It is resent until the cluster responds.
type report struct {
	activationKey
	kind             reportKind
	inFlight, closed bool
	activation       *Activation   // only for reportReady
	nonce            uint64        // with which it was last sent; zero before that
	reason           string        // why the activation failed, crashed or was rejected
	firstNonce       uint64        // smaller nonces belong to earlier reports
	sentAt           time.Duration // when it was last sent
}

// reportKind is the type of a report. After any report but reportReady, the epoch is never used
// again.
type reportKind uint8

const (
	reportReady            reportKind = iota // prepared; becomes active if the cluster accepts
	reportReleased                           // stopped, or will never start
	reportCrashed                            // stopped after Activation.Fail
	reportCrashedAfterWork                   // the same, and it had done useful work
	reportFailed                             // Kind.Activate failed
	reportRefused                            // not attempted
)

// add queues a report, replacing any open report for the same key. The reason comes from the
// application, so it is sanitized: text that cannot be encoded would break every stream that tried
// to carry it.
func (r *reportQueue) add(p activationKey, kind reportKind, reason string) {
	r.push(&report{activationKey: p, kind: kind, reason: placement.FitText(reason, placement.ReasonBytesMax)})
}

// addReady queues the confirmation of an activation.
func (r *reportQueue) addReady(a *Activation) {
	r.push(&report{activationKey: keyOf(a), kind: reportReady, activation: a})
}

func (r *reportQueue) push(x *report) {
	if old := r.open[x.activationKey]; old != nil {
		r.close(old)
	}
	x.firstNonce = r.nonce + 1
	r.open[x.activationKey] = x
	r.unsent = append(r.unsent, x)
}

// inFlightWith returns the open report that was last sent with nonce, or nil.
func (r *reportQueue) inFlightWith(nonce uint64) *report {
	if len(r.sent) == 0 {
		return nil
	}
	if i := nonce - r.sent[0].nonce; i < uint64(len(r.sent)) && !r.sent[i].closed {
		return r.sent[i]
	}
	return nil
}

// close discards an open report.
func (r *reportQueue) close(x *report) {
	delete(r.open, x.activationKey)
	x.closed = true
	if x.inFlight {
		r.inFlight--
	}
	for len(r.sent) > 0 && r.sent[0].closed {
		r.sent[0], r.sent = nil, r.sent[1:]
	}
}

// requeue queues the reports in flight again, ahead of those that were never sent.
func (r *reportQueue) requeue() {
	for _, x := range r.sent {
		x.inFlight = false
	}
	r.unsent, r.sent, r.inFlight = append(r.sent, r.unsent...), nil, 0
}

// overdue reports whether a report has been in flight for too long.
func (r *reportQueue) overdue(now time.Duration) bool {
	return len(r.sent) > 0 && now >= r.sent[0].sentAt+leaderdial.ResendInterval
}

const (
	// reportMax is the maximum number of activations in one message.
	reportMax = 1000
	// reportWindow is how many reports may be in flight: enough to keep the leader's log busy.
	reportWindow = 4 * reportMax
)

// flush sends the reports that fit into the window. The loop calls it once per iteration, so
// reports that arise together share a message and a log entry.
func (r *reportQueue) flush(send func(*apiv1.FromMember), clock func() time.Duration) {
	if len(r.unsent) == 0 || r.inFlight == reportWindow {
		return
	}
	var confirms, releases []*apiv1.Held
	var crashes, failures []*apiv1.Failure
	now, block := clock(), make([]apiv1.Held, min(len(r.unsent), reportWindow-r.inFlight))
	// A bare nonce no longer matches once its report is resent. Repeats therefore get full outcomes,
	// or a leader that takes longer than the resend interval could never confirm anything.
	repeats := false
	for len(r.unsent) > 0 && r.inFlight < reportWindow {
		x := r.unsent[0]
		r.unsent[0], r.unsent = nil, r.unsent[1:]
		if x.closed {
			continue
		}
		r.nonce++
		repeats = repeats || x.nonce != 0
		x.nonce, x.sentAt, x.inFlight = r.nonce, now, true
		r.sent, r.inFlight = append(r.sent, x), r.inFlight+1
		h := &block[0]
		h.Kind, h.Key, h.Epoch, h.Nonce, block = x.Kind, x.Key, uint64(x.epoch), r.nonce, block[1:]
		switch x.kind {
		case reportReady:
			confirms = append(confirms, h)
		case reportReleased:
			releases = append(releases, h)
		case reportCrashed, reportCrashedAfterWork:
			crashes = append(crashes, &apiv1.Failure{Held: h, Reason: x.reason, Worked: x.kind == reportCrashedAfterWork})
		case reportFailed, reportRefused:
			failures = append(failures, &apiv1.Failure{Held: h, Reason: x.reason, Refused: x.kind == reportRefused})
		}
	}
	for part := range slices.Chunk(confirms, reportMax) {
		send(&apiv1.FromMember{Message: &apiv1.FromMember_Confirm{Confirm: &apiv1.Confirm{Held: part, NoncesSuffice: !repeats}}})
	}
	for part := range slices.Chunk(releases, reportMax) {
		send(&apiv1.FromMember{Message: &apiv1.FromMember_Released{Released: &apiv1.Released{Held: part}}})
	}
	for part := range slices.Chunk(crashes, reportMax) {
		send(&apiv1.FromMember{Message: &apiv1.FromMember_Released{Released: &apiv1.Released{Crashed: part}}})
	}
	for part := range slices.Chunk(failures, reportMax) {
		send(&apiv1.FromMember{Message: &apiv1.FromMember_Failed{Failed: &apiv1.Failed{Failures: part}}})
	}
}
