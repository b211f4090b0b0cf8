package workload

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// watchBackoff is the delay after a stream that delivered nothing.
const watchBackoff = 100 * time.Millisecond

// Watcher watches the cluster's events and records them. After a random time it closes its stream
// and resumes from an earlier position on any server that it knows, as a restarted process would.
// Each resumption is a new stream in the history. It is not safe for concurrent use.
type Watcher struct {
	Client  *lookupclient.Client
	Journal Journal
	Random  *rand.Rand
	// Config configures the watch. Its Since field is ignored.
	Config lookupclient.WatchConfig
	// For is the longest that the watcher stays on one stream.
	For time.Duration
	// Streams allocates stream numbers. All watchers of one history must share it.
	Streams *atomic.Uint64
}

// Run watches until ctx is done.
func (w *Watcher) Run(ctx context.Context) {
	var since *lookupclient.Position
	for ctx.Err() == nil {
		s := watchStream{Watcher: w, number: w.Streams.Add(1), since: since}
		s.run(ctx)
		since = s.since
		if s.updates == 0 {
			ctxtime.Sleep(ctx, watchBackoff)
		}
	}
}

// watchStream is one stream of a Watcher.
type watchStream struct {
	*Watcher
	number uint64
	// since is the position after which the stream starts, or nil for the present. After run, it is
	// the position from which to resume.
	since   *lookupclient.Position
	updates int // number of updates received
	opened  bool
	reset   bool                 // a snapshot is being received
	records []*apiv1.WatchRecord // the snapshot's records so far
}

func (s *watchStream) record(x history.Watch) {
	x.Stream = s.number
	s.Journal.Record(history.Event{Watch: &x})
}

func (s *watchStream) recordOpen(index uint64) {
	s.record(history.Watch{What: history.WatchOpen, Index: index, Kind: s.Config.Kind, Prefix: s.Config.Prefix})
	s.opened = true
}

// run reads the stream for a random time.
func (s *watchStream) run(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(1+s.Random.Int64N(int64(s.For))))
	defer cancel()
	config := s.Config
	config.Since = s.since
	if s.since != nil {
		s.recordOpen(s.since.Index)
	}
	for u, err := range s.Client.Watch(ctx, config) {
		if err != nil {
			if e, ok := errors.AsType[*lookupclient.Error](err); ok && e.Reason == apiv1.ReasonIndexCompacted {
				s.since = nil // the server no longer retains the events after it
			}
			return
		}
		s.updates++
		s.update(u)
	}
}

// update records one update.
func (s *watchStream) update(u lookupclient.Update) {
	if u.Reset != 0 { // a reset can also interrupt a snapshot
		s.reset, s.records = true, nil
	}
	s.records = append(s.records, u.Records...)
	if u.Partial {
		return
	}
	switch {
	case s.reset:
		if !s.opened {
			s.recordOpen(0)
		}
		s.record(history.Watch{What: history.WatchReset, Index: u.Position.Index})
		for _, r := range s.records {
			if entry, ok := watchEntry(r, u.Position.Index); ok {
				s.record(entry)
			}
		}
	case !s.opened && len(u.Events) > 0:
		s.recordOpen(u.Events[0].Index - 1)
	case !s.opened:
		s.recordOpen(u.Position.Index)
	}
	s.reset, s.records = false, nil
	for _, e := range u.Events {
		s.record(watchEvent(e))
	}
	s.record(history.Watch{What: history.WatchMark, Server: u.ServedBy, Index: u.Position.Index})
	if s.since == nil || s.Random.IntN(10) == 0 {
		s.since = &u.Position
	}
}

// watchEntry converts a snapshot record at index. Histories contain only settled placements and
// blocks; for other records ok is false.
func watchEntry(r *apiv1.WatchRecord, index uint64) (entry history.Watch, ok bool) {
	entry = history.Watch{What: history.WatchEntry, Index: index}
	if b := r.GetBlock(); b != nil {
		entry.Type, entry.Member = strings.ToLower(apiv1.Event_BLOCK_ADDED.String()), b.Member
		if b.Key != "" {
			entry.Identity = b.Kind + "/" + b.Key
		}
		return entry, true
	}
	p := r.GetPlacement()
	if p.GetPhase() != apiv1.Placement_SETTLED {
		return entry, false
	}
	entry.Identity, entry.Member, entry.Epoch = p.Kind+"/"+p.Key, p.Member, p.Epoch
	return entry, true
}

// watchEvent converts an API event for the history.
func watchEvent(e *apiv1.Event) history.Watch {
	x := history.Watch{
		What: history.WatchEvent, Index: e.Index, Type: strings.ToLower(e.Type.String()), Lock: e.Lock,
		Member: e.Member, Incarnation: e.Incarnation, Epoch: e.Epoch, Session: e.Session, Request: e.RequestId,
		Pinned: e.Reason == placement.ReasonPinned.String(),
	}
	if e.Key != "" {
		x.Identity = e.Kind + "/" + e.Key
	}
	return x
}
