package timeline

import (
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/watch"
	"github.com/berth/berth/raftnode/internal/consensus/events"
)

// gapsMax limits the gaps that snapshots have left. Beyond it, the two oldest become one.
const gapsMax = 64

// Timeline holds the events. It implements [events.Recorder]. Its zero value is empty, and its
// methods are safe for concurrent use.
type Timeline struct {
	mu sync.Mutex
	state
	count      uint64    // of the events so far
	advancedAt time.Time // when the server last applied an entry
}

// state is what a timeline saves.
type state struct {
	queues [classCount]queue
	gaps   []gap // of all classes, oldest first
	end    point // every event up to here was received, or is in a gap
}

// point is a log index and the replicated clock at that index, in Unix milliseconds.
type point struct {
	Index uint64 `json:"index"`
	Time  uint64 `json:"time"`
}

// gap is a part of the log whose events may be missing. It excludes After, and includes Last.
type gap struct {
	After point `json:"after"`
	Last  point `json:"last"`
}

// Record retains an event if it is about a member, a kind or a leader.
func (t *Timeline) Record(e *events.Event) {
	if !isRetained(e) {
		return
	}
	message := watch.Message(e)
	encoded, err := proto.Marshal(message)
	if err != nil {
		t.Skip(e.Index, e.Time) // the state should hold only valid UTF-8, but a list of events is not worth a crash
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if e.Index > t.end.Index { // after a restart, the replay overlaps the file
		t.addLocked(message, encoded)
	}
}

func isRetained(e *events.Event) bool {
	switch e.Type {
	case events.MemberJoined, events.MemberChanged, events.MemberEnded, events.KindChanged, events.LeaderChanged:
		return true
	case events.BlockAdded, events.BlockRemoved:
		return e.Detail.Block.Member != ""
	}
	return false
}

func (t *Timeline) addLocked(e *apiv1.Event, encoded []byte) {
	t.count++
	at := point{e.Index, uint64(e.Time.AsTime().UnixMilli())}
	t.queues[classOf(e)].push(record{point: at, number: t.count, encoded: encoded})
}

// Advance implements [events.Recorder].
func (t *Timeline) Advance(index, unixMs uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.advanceLocked(point{index, unixMs})
}

func (t *Timeline) advanceLocked(to point) {
	t.advancedAt = time.Now()
	if to.Index > t.end.Index {
		t.end = to
	}
}

// Skip implements [events.Recorder]. It leaves a gap, unless the file has covered the index.
func (t *Timeline) Skip(index, unixMs uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	to := point{index, unixMs}
	if index > t.end.Index {
		t.gaps = append(t.gaps, gap{After: t.end, Last: to})
	}
	if len(t.gaps) > gapsMax {
		t.gaps[1].After = t.gaps[0].After
		t.gaps = slices.Delete(t.gaps, 0, 1)
	}
	t.advanceLocked(to)
}

// copyState returns the current state, and the present on the replicated clock. The caller can take its
// time with the copy, and never delays the server's writes.
func (t *Timeline) copyState() (s state, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s = t.state
	s.gaps = slices.Clone(s.gaps)
	for i := range s.queues {
		s.queues[i].records = slices.Clone(s.queues[i].records)
	}
	// The replicated clock does not advance while the cluster writes nothing.
	return s, time.UnixMilli(int64(s.end.Time)).Add(time.Since(t.advancedAt))
}
