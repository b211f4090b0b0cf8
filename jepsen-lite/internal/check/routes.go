package check

import (
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// sessionWindow is how long before a lost lock its cause can lie: the default TTL.
const sessionWindow = int64(15 * time.Second)

// checkSessions verifies that the caller of no route loses a lock while the cluster must be available.
func checkSessions(h *history.History, _ *Options, f *findings) {
	from, to, ok := availablePeriod(h)
	if !ok {
		return
	}
	for _, hold := range h.Holds {
		route, ok := history.RouteOf(hold.V.Member)
		if !ok || hold.At < from || hold.At > to {
			continue
		}
		f.checked++
		if hold.V.Why == history.Lost {
			f.timingViolation(h, hold.V.Lock, max(0, hold.At-sessionWindow), hold.At,
				"%s lost its lock %s, although it could reach a working majority", route, describeMoment(h, hold.At))
		}
	}
}

// checkCalls verifies that no outage of a route exceeds [history.Bounds.Outage]. An outage lasts from
// the start of a call until that call or a later one of its type succeeds. The types are separate,
// because a server can serve lookups while no change succeeds.
func checkCalls(h *history.History, _ *Options, f *findings) {
	from, to, ok := availablePeriod(h)
	bound := h.Run.Bounds.Outage
	if !ok || bound == 0 {
		return
	}
	type series struct {
		route string
		f     history.F
	}
	failing := map[series]*history.Op{} // the first call since the last success
	for i := range h.Ops {
		op := &h.Ops[i]
		route, ok := history.RouteOf(op.Client)
		if !ok || op.Begin < from || op.Begin > to {
			continue
		}
		f.checked++
		s := series{route, op.F}
		if failing[s] == nil {
			failing[s] = op
		}
		begin, end := failing[s].Begin, min(op.End, to)
		if deadline := begin + bound; end > deadline {
			f.timingViolation(h, "", begin, deadline, "no %s of %s succeeded for %s; the limit of %s passed %s",
				op.F, route, formatTime(end-begin), formatTime(bound), describeMoment(h, deadline))
		}
		if op.Outcome == history.OutcomeOK {
			delete(failing, s)
		}
	}
}
