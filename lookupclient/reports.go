package lookupclient

import (
	"maps"
	"slices"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// placed names what the cluster gives to a member: an identity under one epoch.
type placed struct {
	placement.Identity
	epoch placement.Epoch
}

func placedOf(h *apiv1.Held) placed {
	return placed{placement.Identity{Kind: h.GetKind(), Key: h.GetKey()}, placement.Epoch(h.GetEpoch())}
}

func placedAs(a *Activation) placed { return placed{a.Identity, a.Epoch} }

// reports holds the member's reports until the leader has answered them. At most reportWindow are
// in flight, so the member's stream never holds a backlog that a keepalive would wait behind.
type reports struct {
	open     map[placed]*report
	unsent   []*report          // oldest first; may include reports that are no longer open
	inFlight map[placed]*report // sent in this session
	nonce    uint64             // of the newest report that was sent; it only grows
}

func newReports(nonce uint64) reports {
	return reports{open: map[placed]*report{}, inFlight: map[placed]*report{}, nonce: nonce}
}

// report is what the cluster is told about one epoch until it answers.
type report struct {
	placed
	kind   reportKind
	reason string        // of an end by a fault
	first  uint64        // its nonces are at least this; smaller ones belong to earlier reports
	since  time.Duration // when it was last sent
}

// reportKind is what a report says. After each but ready the epoch is not used again.
type reportKind uint8

const (
	ready    reportKind = iota // the activation is ready, and acts if the cluster agrees
	released                   // it has stopped, or is not begun any more
	crashed                    // it has stopped, by a fault of its own
	failed                     // it did not come about
	refused                    // it was not tried
)

// report has the cluster told of an epoch, now or when there is a session, and again until it answers. The reason is a program's text, and
// one that no message can have would end each session that is to carry it.
func (l *loop) report(p placed, kind reportKind, reason string) {
	r := &report{placed: p, kind: kind, reason: placement.FitText(reason, placement.ReasonBytesMax), first: l.reports.nonce + 1}
	l.reports.close(p)
	l.reports.open[p] = r
	l.reports.unsent = append(l.reports.unsent, r)
}

// close discards the report about p.
func (r *reports) close(p placed) {
	delete(r.open, p)
	delete(r.inFlight, p)
}

// reportAll queues the reports in flight again, ahead of those that were never sent.
func (l *loop) reportAll() {
	r := &l.reports
	if len(r.inFlight) > 0 {
		r.unsent = append(slices.Collect(maps.Values(r.inFlight)), r.unsent...)
		clear(r.inFlight)
	}
}

// overdue reports whether a report has been in flight for too long.
func (r *reports) overdue(now time.Duration) bool {
	for _, x := range r.inFlight {
		if now >= x.since+reportAgain {
			return true
		}
	}
	return false
}

const (
	// reportMax is how many activations one message names.
	reportMax = 1000
	// reportWindow is how many reports may be in flight: enough to keep the leader's log busy.
	reportWindow = 4 * reportMax
)

// flush sends the reports that fit into the window, if there is a session. The loop calls it once
// per iteration, so reports that arise together share a message and a log entry.
func (l *loop) flush() {
	r := &l.reports
	if l.session == nil || len(r.unsent) == 0 {
		return
	}
	var confirms, releases []*apiv1.Held
	var crashes, failures []*apiv1.Failure
	now := l.m.config.Now()
	for len(r.unsent) > 0 && len(r.inFlight) < reportWindow {
		x := r.unsent[0]
		r.unsent[0], r.unsent = nil, r.unsent[1:]
		if r.open[x.placed] != x {
			continue
		}
		r.nonce++
		x.since, r.inFlight[x.placed] = now, x
		h := &apiv1.Held{Kind: x.Kind, Key: x.Key, Epoch: uint64(x.epoch), Nonce: r.nonce}
		switch x.kind {
		case ready:
			confirms = append(confirms, h)
		case released:
			releases = append(releases, h)
		case crashed:
			crashes = append(crashes, &apiv1.Failure{Held: h, Reason: x.reason})
		case failed, refused:
			failures = append(failures, &apiv1.Failure{Held: h, Reason: x.reason, Refused: x.kind == refused})
		}
	}
	for part := range slices.Chunk(confirms, reportMax) {
		l.session.send(&apiv1.FromMember{Message: &apiv1.FromMember_Confirm{Confirm: &apiv1.Confirm{Held: part}}})
	}
	for part := range slices.Chunk(releases, reportMax) {
		l.session.send(&apiv1.FromMember{Message: &apiv1.FromMember_Released{Released: &apiv1.Released{Held: part}}})
	}
	for part := range slices.Chunk(crashes, reportMax) {
		l.session.send(&apiv1.FromMember{Message: &apiv1.FromMember_Released{Released: &apiv1.Released{Crashed: part}}})
	}
	for part := range slices.Chunk(failures, reportMax) {
		l.session.send(&apiv1.FromMember{Message: &apiv1.FromMember_Failed{Failed: &apiv1.Failed{Failures: part}}})
	}
}
