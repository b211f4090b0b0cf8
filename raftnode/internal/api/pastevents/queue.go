package pastevents

import (
	"cmp"
	"slices"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
)

// The limits of each queue. A member's restart is three events, so a queue holds five days of 1,000
// daily restarts.
const (
	queueEventsMax = 1 << 14
	queueBytesMax  = 4 << 20
)

// class selects an event's queue. Only events of its own class can evict an event, so a crash loop
// of members or of servers cannot evict a cordon.
type class int

const (
	commands class = iota // what operators did to members and kinds
	members               // what members did, and what the leader did to them
	leaders               // changes of the leader
	classCount
)

func classOf(e *apiv1.Event) class {
	switch {
	case e.Type == apiv1.Event_LEADER_CHANGED:
		return leaders
	case e.Type == apiv1.Event_KIND_CHANGED, e.Block != nil, e.Cause == fsm.CauseBlock.String():
		return commands
	case e.RequestId != "" && e.Cause != fsm.CauseJoin.String():
		return commands // of a member's own commands, only its join has a request ID
	}
	return members
}

// record is a retained event.
type record struct {
	point
	number  uint64 // orders the events of all queues, of which several can share a log index
	encoded []byte // an apiv1.Event, which takes several times as much memory if it is decoded
}

// queue holds the newest events of one class, oldest first.
type queue struct {
	records []record
	bytes   int
	evicted point // of the newest event that was evicted, or zero
}

// push appends a record, and evicts the oldest ones that exceed the limits.
func (q *queue) push(r record) {
	q.records = append(q.records, r)
	q.bytes += len(r.encoded)
	for len(q.records) > queueEventsMax || q.bytes > queueBytesMax {
		oldest := &q.records[0]
		q.evicted = oldest.point
		q.bytes -= len(oldest.encoded)
		oldest.encoded = nil // the array outlives the record
		q.records = q.records[1:]
	}
}

// recordsUpTo returns the records of all queues up to a log index, in log order.
func (s *state) recordsUpTo(index uint64) (list []*record) {
	for _, q := range s.queues {
		for i := range q.records {
			if r := &q.records[i]; r.Index <= index {
				list = append(list, r)
			}
		}
	}
	slices.SortFunc(list, func(a, b *record) int { return cmp.Compare(a.number, b.number) })
	return list
}
