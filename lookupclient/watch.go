package lookupclient

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/cenkalti/backoff/v7"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// Position is a point in the event stream. A watch can resume from it on any server.
type Position struct {
	// Index is the log index up to which all events have been delivered.
	Index uint64
	// Generation is the recovery generation that Index belongs to.
	Generation uint32
}

// WatchConfig selects the events of a watch. The zero value selects all future events.
type WatchConfig struct {
	// Kind and Prefix, if set, select only the events of identities with this kind and key prefix.
	// By default, events that do not concern an identity are included too.
	Kind, Prefix string
	// Member, if set, selects only the events of this member and of its placements.
	Member placement.MemberID
	// Types, if set, selects only events of these types.
	Types []apiv1.Event_Type
	// Since is the position to resume after. By default, the watch starts at the current index, or
	// after the snapshot.
	Since *Position
	// AnyGeneration indicates that the generation of Since is unknown. If the cluster has been
	// restored in the meantime, Since.Index is then treated as an index of the current generation.
	AnyGeneration bool
	// Snapshot requests the current state before the events. With Since, a snapshot is sent only if
	// the events after Since are no longer retained. Without Snapshot, Watch fails in that case
	// with reason INDEX_COMPACTED.
	Snapshot bool
}

// Update is a batch of events, or part of a snapshot.
type Update struct {
	// Reset, if not zero, indicates that a snapshot starts, and why. Discard all earlier state.
	Reset apiv1.WatchReset_Why
	// Records are snapshot records. Partial indicates that more follow.
	Records []*apiv1.WatchRecord
	Partial bool
	// Events are in log order, and the events of one log index are never split across updates.
	// Events is empty if the log advanced without a matching event, or if nothing happened. Ignore
	// event types that you do not know.
	Events []*apiv1.Event
	// Position is where to resume after this update. It is not set if Partial is true.
	Position Position
	// ServedBy is the server that sent the update.
	ServedBy string
}

// Watch yields events in log order, as soon as a server has applied them. Each matching event is
// delivered once: if the server fails, Watch resumes after the last [Position] on another one. A
// reader that falls too far behind gets a new snapshot. With [WatchConfig.Snapshot], so does a
// reader whose position is no longer retained.
//
// An event describes the state at its log index. Watch is not linearizable: a lookup can show a
// change before its event arrives.
//
// Watch runs until the loop exits, or until it yields an error: the context's cause, [ErrClosed],
// [ErrInvalid], [ErrClusterMismatch], or an [*Error] with reason INDEX_COMPACTED. While no server
// is reachable, it retries for up to [Config.GiveUpAfter].
//
// Each loop over the sequence starts a new watch. Do not run two loops concurrently.
func (c *Client) Watch(ctx context.Context, config WatchConfig) iter.Seq2[Update, error] {
	return func(yield func(Update, error) bool) {
		w := &watcher{client: c, config: config, position: config.Since, yield: yield}
		w.run(ctx)
	}
}

// watcher is the state of one loop over Client.Watch.
type watcher struct {
	client       *Client
	config       WatchConfig
	yield        func(Update, error) bool
	onEvent      func(*apiv1.Event) // if set, receives each event on arrival, and updates carry none
	onError      func(error)        // if set, receives the error of each stream that fails
	endsByMember bool               // a member's end event replaces those of its placements
	backoff      *backoff.ExponentialBackOff

	position   *Position // nil until the first one is known
	newest     uint64    // the server's last applied index when it sent position
	inSnapshot bool      // a snapshot has started and is incomplete
	compacted  int       // consecutive INDEX_COMPACTED errors
	restored   bool      // the cluster has another generation than position
	outage     outage
}

// run watches until the caller's loop exits, or there is an error to yield.
func (w *watcher) run(ctx context.Context) {
	w.backoff = newBackoff()
	for {
		err := w.readStream(ctx)
		if err == nil {
			return // the caller's loop exited
		}
		if err = w.waitToRetry(ctx, err); err != nil {
			w.yield(Update{}, err)
			return
		}
	}
}

// request returns the request for the next stream. It requests a snapshot instead of compacted
// events only once no server has those events.
func (w *watcher) request() *apiv1.WatchRequest {
	req := &apiv1.WatchRequest{
		Kind:         w.config.Kind,
		Prefix:       w.config.Prefix,
		Member:       string(w.config.Member),
		Types:        w.config.Types,
		EndsByMember: w.endsByMember,
	}
	if w.position == nil || w.inSnapshot {
		req.Snapshot = w.config.Snapshot || w.inSnapshot
		return req
	}
	req.Since = &w.position.Index
	if !w.config.AnyGeneration || w.position != w.config.Since {
		req.Generation = &w.position.Generation
	}
	req.Snapshot = w.config.Snapshot && w.historyLost()
	return req
}

// historyLost reports whether the events after position are unavailable: every server was tried, or
// the cluster was restored.
func (w *watcher) historyLost() bool {
	return w.restored || w.compacted >= 2*len(w.client.conn.servers().Endpoints.All())
}

// readStream opens one stream and yields its updates. It returns nil if the caller's loop exited.
func (w *watcher) readStream(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := w.client.api.Watch(ctx, w.request())
	if err != nil {
		return err
	}
	var events []*apiv1.Event // buffered until their log index is complete
	for {
		m, err := s.Recv()
		if err != nil {
			return err
		}
		w.outage, w.compacted, w.restored = outage{}, 0, false
		w.backoff.Reset()
		if m.Reset_ != nil {
			events, w.inSnapshot = nil, true
		}
		if w.onEvent == nil {
			events = append(events, m.Events...)
		} else {
			for _, e := range m.Events {
				w.onEvent(e)
			}
		}
		if m.Mark == nil && m.Reset_ == nil && len(m.Records) == 0 {
			continue
		}
		u := Update{Reset: m.GetReset_().GetWhy(), Records: m.Records, Partial: m.Mark == nil}
		if m.Mark != nil {
			u.Events, u.ServedBy = events, m.Mark.ServedBy
			u.Position = Position{Index: m.Mark.Index, Generation: m.Mark.Generation}
			events, w.position, w.newest, w.inSnapshot = nil, &u.Position, m.Mark.Newest, false
		}
		if !w.yield(u, nil) {
			return nil
		}
	}
}

// waitToRetry backs off after a stream failed with err. It returns an error if the watch must end.
func (w *watcher) waitToRetry(ctx context.Context, err error) error {
	conn := w.client.conn
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if conn.isClosed() {
		return errClientClosed
	}
	if w.onError != nil {
		w.onError(err)
	}
	var e *Error
	switch {
	case !errors.As(err, &e): // io.EOF: the server closed the stream
	case e.Reason == apiv1.ReasonIndexCompacted:
		restored := e.Metadata["generation"] != ""
		if w.historyLost() || (restored && !w.config.Snapshot) {
			return err
		}
		w.compacted, w.restored = w.compacted+1, restored
	case !e.isUnavailable() && !errors.Is(e, ErrOverloaded):
		return err
	}
	w.outage.observe(e)
	if e != nil {
		w.client.warnings.failed(apiv1.Placements_Watch_FullMethodName, e)
	}
	if conn.givesUp(w.outage) {
		return err
	}
	select {
	case <-time.After(w.backoff.NextBackOff()):
		return nil
	case <-conn.done():
		return errClientClosed
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
