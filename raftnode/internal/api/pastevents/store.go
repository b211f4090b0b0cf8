package pastevents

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

// Store holds the events. It implements [events.Recorder]. Its zero value is empty, and its
// methods are safe for concurrent use.
type Store struct {
	mu sync.Mutex
	state
	count      uint64    // of the events so far
	advancedAt time.Time // when the server last applied an entry
}

// state is what a store saves.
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
func (st *Store) Record(e *events.Event) {
	if !isRetained(e) {
		return
	}
	message := watch.Message(e)
	encoded, err := proto.Marshal(message)
	if err != nil {
		st.Skip(e.Index, e.Time) // the state should hold only valid UTF-8, but a list of events is not worth a crash
		return
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	if e.Index > st.end.Index { // after a restart, the replay overlaps the file
		st.addLocked(message, encoded)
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

func (st *Store) addLocked(e *apiv1.Event, encoded []byte) {
	st.count++
	at := point{e.Index, uint64(e.Time.AsTime().UnixMilli())}
	st.queues[classOf(e)].push(record{point: at, number: st.count, encoded: encoded})
}

// Advance implements [events.Recorder].
func (st *Store) Advance(index, unixMs uint64) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.advanceLocked(point{index, unixMs})
}

func (st *Store) advanceLocked(to point) {
	st.advancedAt = time.Now()
	if to.Index > st.end.Index {
		st.end = to
	}
}

// Skip implements [events.Recorder]. It leaves a gap, unless the file has covered the index.
func (st *Store) Skip(index, unixMs uint64) {
	st.mu.Lock()
	defer st.mu.Unlock()
	to := point{index, unixMs}
	if index > st.end.Index {
		st.gaps = append(st.gaps, gap{After: st.end, Last: to})
	}
	if len(st.gaps) > gapsMax {
		st.gaps[1].After = st.gaps[0].After
		st.gaps = slices.Delete(st.gaps, 0, 1)
	}
	st.advanceLocked(to)
}

// copyState returns the current state, and the present on the replicated clock. The caller can take its
// time with the copy, and never delays the server's writes.
func (st *Store) copyState() (s state, now time.Time) {
	st.mu.Lock()
	defer st.mu.Unlock()
	s = st.state
	s.gaps = slices.Clone(s.gaps)
	for i := range s.queues {
		s.queues[i].records = slices.Clone(s.queues[i].records)
	}
	// The replicated clock does not advance while the cluster writes nothing.
	return s, time.UnixMilli(int64(s.end.Time)).Add(time.Since(st.advancedAt))
}
