package cli

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient/apiv1"
)

// PrintHold adds a line that explains what pending removals are waiting for, if there are any.
func PrintHold(r *output.Rows, h *apiv1.Hold) {
	if h.GetWaited().AsDuration() == 0 {
		return
	}
	left := func(d *durationpb.Duration) time.Duration { return d.AsDuration().Round(10 * time.Millisecond) }
	switch {
	case h.Former != nil:
		r.Line("removals are waiting (oldest: %v): read leases granted by previous leaders may last another %v",
			left(h.Waited), left(h.Former))
	case h.Server != "":
		r.Line("removals are waiting (oldest: %v) for %s, last known at index %d: its read lease lasts another %v",
			left(h.Waited), h.Server, h.Index, left(h.Left))
	default:
		r.Line("removals are waiting (oldest: %v): the next log entry completes them", left(h.Waited))
	}
}

// ShortDigest abbreviates a state digest for display.
func ShortDigest(d string) string { return d[:min(len(d), 12)] }
