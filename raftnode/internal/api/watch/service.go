package watch

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/access"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/consensus/events"
	"github.com/berth/berth/snapshot"
)

const (
	// otherWatchersMax is how many watchers a server accepts besides one for each member, whose cache
	// needs it. A stalled watcher holds up to 200 KiB: gRPC's send buffer and one pending message.
	otherWatchersMax = 2048
	// markInterval is the longest time between marks while the log advances, and idleMarkInterval
	// while it does not.
	markInterval     = time.Second
	idleMarkInterval = 5 * time.Second
	// leaderlessTimeout is how long a server without a known leader keeps its watchers. An election
	// takes about a second.
	leaderlessTimeout = 5 * time.Second
	// scanMax is how many placements are scanned for one page, which takes about 4 ms. It keeps a
	// filter that matches nothing from occupying a CPU.
	scanMax = 100_000
)

// Source is the replicated state of one server. Its Raft group implements it.
type Source interface {
	// View returns the newest published view.
	View() *snapshot.View
	// AwaitIndex waits until the published view has reached index.
	AwaitIndex(ctx context.Context, index uint64) (*snapshot.View, error)
	// Leader returns the leader's name, or "" if none is known, and the current term.
	Leader() (server string, term uint64)
	// Events returns the ring of recent events.
	Events() *events.Ring
}

// Config connects a [Service] to its server. All fields are required.
type Config struct {
	// Name returns the server's name.
	Name func() string
	// Source returns the server's current state, or an API error if it has none yet.
	Source func() (Source, error)
	// ReadView returns a view that includes every write acknowledged before the call, or an API
	// error.
	ReadView func(context.Context) (*snapshot.View, error)
	// Stopping is closed when the server stops. That ends all streams.
	Stopping <-chan struct{}
}

// Service serves the event streams of one server and holds the caches that they share. It is safe
// for concurrent use.
type Service struct {
	config  Config
	count   atomic.Int64
	sent    atomic.Uint64
	resets  atomic.Uint64
	views   watchViews
	encoded encodedEventCache
	ended   endedMemberCache
}

// New returns a service without watchers.
func New(c Config) *Service { return &Service{config: c} }

// Stats holds a server's watch statistics.
type Stats struct {
	// Watchers is the number of open watches.
	Watchers int64
	// Sent counts the events sent to all watchers. Resets counts the snapshots sent to watchers
	// that had lost events.
	Sent, Resets uint64
}

// Stats returns the current statistics.
func (s *Service) Stats() Stats { return Stats{s.count.Load(), s.sent.Load(), s.resets.Load()} }

// Watch streams the events that match a request, in log order, until the stream fails. The stream's
// codec must support [Encoded]. The error is an API error, or comes unchanged from the stream, its
// context or the [Source].
func (s *Service) Watch(req *apiv1.WatchRequest, stream grpc.ServerStreamingServer[apiv1.WatchResponse]) error {
	filter, err := watchFilterOf(req)
	if err != nil {
		return err
	}
	filter.caller = access.CallerOf(stream.Context())
	source, err := s.config.Source()
	if err != nil {
		return err
	}
	defer s.count.Add(-1)
	if limit := otherWatchersMax + source.View().Roster.Len(); s.count.Add(1) > int64(limit) {
		return apimsg.Errorf(apiv1.ReasonOverloaded, nil,
			"cannot start a watch: this server already has the maximum of %d watchers, which is %d more than there are members",
			limit, otherWatchersMax)
	}
	w := &watcher{service: s, stream: stream, filter: filter, source: source, ring: source.Events(), types: filter.ringTypes()}
	if err := w.start(stream.Context(), req); err != nil {
		return err
	}
	return w.run(stream.Context())
}

// start determines the stream's start position, and sends the initial mark or snapshot.
func (w *watcher) start(ctx context.Context, req *apiv1.WatchRequest) error {
	if req.Since == nil {
		v, err := w.service.config.ReadView(ctx)
		if err != nil {
			return err
		}
		if req.Snapshot {
			return w.reset(ctx, apiv1.WatchReset_BEGIN)
		}
		return w.resumeAfter(ctx, v.Index, true)
	}
	if leader, _ := w.source.Leader(); leader == "" {
		return leaderlessError() // a mark would wrongly imply that nothing has happened
	}
	if w.source.View().Index < *req.Since {
		// Only an up-to-date view shows which indexes exist, and in which generation.
		if _, err := w.service.config.ReadView(ctx); err != nil {
			return err
		}
	}
	// Check the generation first, to avoid waiting for an index of another generation.
	if own := w.generation(); req.Generation != nil && *req.Generation != own {
		if req.Snapshot {
			return w.reset(ctx, apiv1.WatchReset_RESTORED)
		}
		data := map[string]string{"generation": fmt.Sprint(own)}
		return apimsg.Errorf(apiv1.ReasonIndexCompacted, data,
			"index %d belongs to recovery generation %d, but the cluster was restored and is in generation %d",
			*req.Since, *req.Generation, own)
	}
	if err := w.awaitIndex(ctx, *req.Since); err != nil {
		return err
	}
	return w.resumeAfter(ctx, *req.Since, req.Snapshot)
}

// awaitIndex waits briefly for this server to reach index, because the client may have seen it on a
// server that is slightly ahead of the leader. It returns INVALID_ARGUMENT if the index does not
// arrive.
func (w *watcher) awaitIndex(ctx context.Context, index uint64) error {
	soon, end := context.WithTimeout(ctx, markInterval)
	defer end()
	_, err := w.source.AwaitIndex(soon, index)
	if errors.Is(err, context.DeadlineExceeded) {
		return invalid("index %d does not exist yet: the newest is %d", index, w.source.View().Index)
	}
	return err
}

// resumeAfter starts the stream after index. If those events are no longer retained, it sends a
// snapshot if the request allows one, and otherwise returns INDEX_COMPACTED.
func (w *watcher) resumeAfter(ctx context.Context, index uint64, snapshot bool) error {
	at, ok := w.ring.After(index)
	if ok {
		w.at, w.index = at, index
		return w.mark()
	}
	if snapshot {
		return w.reset(ctx, apiv1.WatchReset_COMPACTED)
	}
	after, last := w.ring.Span()
	data := map[string]string{"oldest": fmt.Sprint(after), "index": fmt.Sprint(last), "server": w.service.config.Name()}
	return apimsg.Errorf(apiv1.ReasonIndexCompacted, data,
		"the events after index %d are no longer retained: this server has only those after index %d", index, after)
}

func (w *watcher) generation() uint32 { return uint32(w.source.View().Cluster.Generation) }

// leaderlessError returns the error for a server that has lost contact with the leader.
func leaderlessError() error {
	return apimsg.Errorf(apiv1.ReasonNoLeader, nil, "this server has no known leader and may be missing events")
}

// stoppingError returns the error for a server that is stopping.
func stoppingError() error {
	return apimsg.Errorf(apiv1.ReasonNoLeader, nil, "the server is stopping; nothing was changed")
}

// invalid returns an INVALID_ARGUMENT error.
func invalid(format string, args ...any) error {
	return apimsg.Errorf(apiv1.ReasonInvalidArgument, nil, format, args...)
}

// markMessage returns a mark at index from a server whose newest view is v.
func markMessage(v *snapshot.View, index uint64, server string) *apiv1.WatchMark {
	return &apiv1.WatchMark{
		Index:      index,
		Generation: uint32(v.Cluster.Generation),
		Time:       apimsg.Timestamp(v.Time),
		ServedBy:   server,
		Newest:     v.Index,
	}
}
