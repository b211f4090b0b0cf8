package alarms

import (
	"container/list"
	"slices"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/reports"
)

// window is how many reports may be in flight. A longer backlog would delay keepalives.
const window = 2 * reports.MessageMax

// report is an [apiv1.AlarmReport] that has no outcome yet.
type report struct {
	kind    apiv1.AlarmReport_Type
	key     reports.Key
	atMs    int64
	version uint64
	failure string
	call    *call // of a result, if the callback has begun
	set     *Set  // nil for the result of a callback

	element  *list.Element // its latest entry in outbox.unsent
	nonce    uint64        // a repeat keeps it, so that the response of a slow leader still counts
	sentAt   time.Duration
	canceled bool
}

// outbox holds reports until the leader has responded. The results of callbacks go first, because
// further orders wait for them.
type outbox struct {
	unsent list.List          // of *report
	sent   map[uint64]*report // on the current stream, by nonce
	nonce  uint64
}

func (o *outbox) add(r *report) {
	o.nonce++
	r.nonce = o.nonce
	if r.set == nil {
		r.element = o.unsent.PushFront(r)
	} else {
		r.element = o.unsent.PushBack(r)
	}
}

// cancel discards r. If r is in flight, it keeps its place in the window.
func (o *outbox) cancel(r *report) {
	r.canceled = true
	o.unsent.Remove(r.element)
}

// acknowledge closes the report with a nonce. It returns nil if that is unknown or canceled.
func (o *outbox) acknowledge(nonce uint64) *report {
	r := o.sent[nonce]
	delete(o.sent, nonce)
	if r == nil || r.canceled {
		return nil
	}
	return r
}

func (o *outbox) requeueIfSentBy(at time.Duration) {
	var old []uint64
	for nonce, r := range o.sent {
		if r.sentAt <= at {
			old = append(old, nonce)
		}
	}
	slices.Sort(old)
	for _, nonce := range slices.Backward(old) {
		if r := o.acknowledge(nonce); r != nil {
			r.element = o.unsent.PushFront(r)
		}
	}
}

// take returns the reports for one message, and records them as sent.
func (o *outbox) take(clock func() time.Duration) (batch []*apiv1.AlarmReport) {
	for o.unsent.Len() > 0 && len(o.sent) < window && len(batch) < reports.MessageMax {
		r := o.unsent.Remove(o.unsent.Front()).(*report)
		r.sentAt = clock()
		o.sent[r.nonce] = r
		held := &apiv1.Held{Kind: r.key.Kind, Key: r.key.Key, Epoch: uint64(r.key.Epoch), Nonce: r.nonce}
		batch = append(batch, &apiv1.AlarmReport{
			Type: r.kind, Held: held, AtMs: r.atMs, Version: r.version, Failure: r.failure,
			ForStoredWork: r.set != nil && r.set.IsForStoredWork,
		})
	}
	return batch
}
