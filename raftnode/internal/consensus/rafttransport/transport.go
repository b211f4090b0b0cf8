package rafttransport

import (
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/berth/berth/raftnode/internal/worker"
)

// Message is a kind of Raft RPC.
type Message string

// The kinds of Raft RPCs.
const (
	Heartbeat  Message = "heartbeat"
	Append     Message = "append"
	Vote       Message = "vote"
	PreVote    Message = "prevote"
	Snapshot   Message = "snapshot"
	TimeoutNow Message = "timeoutnow"
)

// Intercept is a test hook for outgoing RPCs. It is called before a request is sent, and again with
// answered set before Raft gets the response. It may block. If it returns an error, the RPC fails
// with that error.
type Intercept func(to string, m Message, answered bool) error

// Config configures a [Transport].
type Config struct {
	// Server is this server's Raft ID.
	Server string
	// Stream carries the RPCs. [Transport.Close] closes it.
	Stream raft.StreamLayer
	// Log and Snapshots are this server's stores.
	Log       raft.LogStore
	Snapshots SnapshotStore
	// ElectionTimeout is Raft's election timeout, and Timeout is the timeout of each RPC.
	ElectionTimeout, Timeout time.Duration
	// Abstains reports whether this server must neither vote nor count toward a commit. Nil means
	// never.
	Abstains func() bool
	// OnAppend is called with each incoming AppendEntries request other than a heartbeat, before
	// Raft handles it. It must not block. It may be nil.
	OnAppend func(*raft.AppendEntriesRequest)
	// Intercept is a test hook. It may be nil.
	Intercept Intercept
	// Logger receives the log output of hashicorp/raft's transport, and the reasons for denied votes.
	// It should throttle equal lines.
	Logger hclog.Logger
}

// Transport wraps [raft.NetworkTransport] and works around its defects:
//   - Heartbeats go through Raft's main goroutine. On the fast path they can change the term and
//     state while a leader is about to write, so two logs get different entries at the same index
//     and term (hashicorp/raft#695).
//   - There is no pipelining, because one rejected append deadlocks the pipeline and Shutdown with
//     it (hashicorp/raft#612).
//   - While a peer's heartbeats fail, appends for it block here, and the first successful heartbeat
//     releases them. Raft's own backoff would leave a healed peer behind for up to 10 s.
//   - Nothing waits long for lost packets. TCP retransmits with exponential backoff until the RPC
//     times out. So heartbeats have a shorter timeout, and a failed heartbeat abandons the appends
//     in flight to that peer. For snapshots, see snapshot.go.
//   - The number of entries per request adapts to the link: see appendWindow.
//   - Repeated requests without entries are served from a cache: see emptyAppendCache.
//   - A request's commit index is capped at its last entry, because the follower treats its own log
//     as committed up to that index.
type Transport struct {
	*raft.NetworkTransport
	config       Config
	listener     *trackingListener
	consumer     chan raft.RPC
	exclusive    chan func() // run between two incoming requests
	contacts     contactTracker
	commits      commitNews
	pools        peerPools // for outgoing RPCs; the embedded transport only receives
	raft         *atomic.Pointer[raft.Raft]
	logs         raft.LogStore // as Raft sees it
	async        *asyncLog     // below logs and its cache
	window       appendWindow
	emptyAppends *emptyAppendCache
	retention    *logRetention
	timeoutNows  atomic.Uint64
	candidacy    candidacyGuard
	votes        voteStore
	earlyVotes   atomic.Pointer[map[raft.ServerID]*earlyVote] // of the latest candidacy, or nil
	timerMu      sync.Mutex                                   // serializes changes of Raft's election timeout
	inbound      atomic.Pointer[inboundSnapshot]              // nil unless Raft is receiving a snapshot
	outbound     sync.Map                                     // the IDs of the peers to which Raft is sending a snapshot
	backlog      []raft.RPC                                   // the requests that arrived during a write; only consume uses it
	senders      *worker.Pool                                 // runs AppendEntries RPCs, even abandoned ones, and the leader's syncs
	tasks        sync.WaitGroup                               // all other goroutines

	peers *reachability
	quit  chan struct{}
	once  sync.Once
}

// New returns a transport that accepts connections immediately. Start Raft with it, with
// [Transport.LogStore] and with [Transport.VoteStore], and then call [Transport.SetRaft].
func New(c Config) *Transport {
	if c.Abstains == nil {
		c.Abstains = func() bool { return false }
	}
	if c.Logger == nil {
		c.Logger = hclog.Default()
	}
	listener := &trackingListener{StreamLayer: c.Stream, disconnects: make(chan struct{}, 1)}
	config := raft.NetworkTransportConfig{
		Stream: listener, MaxPool: connPoolSize, MaxRPCsInFlight: 1, Timeout: c.Timeout,
		MsgpackUseNewTimeFormat: true, Logger: c.Logger,
	}
	openPool := func() peerPool { return newPeerPool(config, c.ElectionTimeout) }
	r := new(atomic.Pointer[raft.Raft])
	retention := &logRetention{raft: r}
	emptyAppends := &emptyAppendCache{election: c.ElectionTimeout, peers: map[raft.ServerID]*cachedAppend{}}
	t := &Transport{
		NetworkTransport: raft.NewNetworkTransportWithConfig(&config),
		pools:            peerPools{open: openPool, byPeer: map[raft.ServerID]peerPool{}},
		config:           c,
		listener:         listener,
		consumer:         make(chan raft.RPC),
		exclusive:        make(chan func()),
		raft:             r,
		emptyAppends:     emptyAppends,
		retention:        retention,
		peers:            newReachability(),
		quit:             make(chan struct{}),
	}
	t.senders = worker.NewPool(t.quit)
	t.async = &asyncLog{store: c.Log, allowed: t.leadsOtherVoters, workers: t.senders}
	cache, _ := raft.NewLogCache(cachedEntries, t.async) // fails only without a capacity
	t.votes = voteStore{transport: t, sem: make(chan struct{}, 1)}
	t.logs = logStore{cache, c.Snapshots, r, retention, emptyAppends}
	t.tasks.Go(t.consume)
	return t
}

// SetRaft tells the transport which Raft instance uses it. Until then it sends no entries.
func (t *Transport) SetRaft(r *raft.Raft) {
	r.RegisterObserver(raft.NewObserver(nil, false, t.observeLeader))
	r.RegisterObserver(raft.NewObserver(nil, false, t.emptyAppends.observe))
	t.raft.Store(r)
	t.tasks.Go(func() { t.pruneRemoved(r) })
}

// LogStore returns the wrapper of [Config.Log] that Raft must use.
func (t *Transport) LogStore() raft.LogStore { return t.logs }

// VoteStore returns the wrapper of a stable store that Raft must use. When s stores a vote, it must
// raise the current term to the vote's in the same write.
func (t *Transport) VoteStore(s raft.StableStore) raft.StableStore {
	t.votes.StableStore = s
	return &t.votes
}

// Consumer implements [raft.Transport].
func (t *Transport) Consumer() <-chan raft.RPC { return t.consumer }

// SetHeartbeatHandler does nothing, which disables the heartbeat fast path.
func (t *Transport) SetHeartbeatHandler(func(raft.RPC)) {}

// AppendEntriesPipeline reports that pipelining is not supported.
func (t *Transport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// isHeartbeat uses the same test as hashicorp/raft (handleCommand in net_transport.go).
func isHeartbeat(r *raft.AppendEntriesRequest) bool {
	return r.PrevLogEntry == 0 && r.PrevLogTerm == 0 && len(r.Entries) == 0 && r.LeaderCommitIndex == 0
}

// AppendEntries sends entries or a heartbeat.
func (t *Transport) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if isHeartbeat(req) {
		return t.sendHeartbeat(id, to, req, resp)
	}
	if t.emptyAppends.serve(id, req, resp, func() bool { return t.deposed(id, req.Term) }) {
		return nil
	}
	// hashicorp/raft keeps replicating briefly after it steps down, and may read entries that the
	// new leader wrote.
	if !t.isLeader(req.Term) {
		return errDeposed
	}
	t.window.limit(id, req)
	// After the entries of this request, the peer's log may differ from the leader's.
	req.LeaderCommitIndex = min(req.LeaderCommitIndex, req.PrevLogEntry+uint64(len(req.Entries)))
	if err := t.awaitRemovalCommit(id, req); err != nil {
		return err
	}
	if err := t.awaitReachable(id, req.Term); err != nil {
		return err
	}
	defer func() {
		if resp.Success {
			t.retention.acknowledged(id, req.PrevLogEntry+uint64(len(req.Entries)))
		}
	}()
	err := t.call(id, Append, func() error { return t.sendEntries(id, to, req, resp) })
	t.window.record(id, len(req.Entries), err)
	if err == nil && resp.Success {
		err = t.async.awaitSync(req.PrevLogEntry + uint64(len(req.Entries)))
	}
	if err == nil {
		t.emptyAppends.record(id, req, resp)
	}
	return err
}

// sendHeartbeat sends a heartbeat. Raft must count a peer that is receiving a snapshot as reachable.
// If the majority depends on that peer, the leader would otherwise step down during every transfer.
func (t *Transport) sendHeartbeat(
	id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if t.async.failed.Load() { // Raft would notice only at its next write
		return errDeposed
	}
	err := t.call(id, Heartbeat, func() error { return t.pools.of(id).heartbeats.AppendEntries(id, to, req, resp) })
	t.peers.recordHeartbeat(id, err == nil)
	t.emptyAppends.recordHeartbeat(id, err == nil && resp.Success) // Raft ignores a newer term in this response
	if err != nil && err.Error() == errReceiving.Error() && resp.Term == req.Term {
		return nil
	}
	return err
}

// sendEntries sends entries and waits for the response, or until a heartbeat to the peer fails.
// Abandoned entries may still arrive. That is safe, because Raft tolerates delayed and duplicated
// messages.
func (t *Transport) sendEntries(
	id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	lost, err := t.peers.watchFailure(id)
	if err != nil {
		return err
	}
	// Raft reuses req and resp after an early return
	reqCopy, respCopy, done := *req, raft.AppendEntriesResponse{}, make(chan error, 1)
	t.senders.Go(func() { done <- t.pools.of(id).rpcs.AppendEntries(id, to, &reqCopy, &respCopy) })
	select {
	case err := <-done:
		*resp = respCopy
		return err
	case <-lost:
		return errAbandoned
	}
}

var errDeposed = errors.New("no longer leader of this term, or the peer was removed")

// isServer reports whether the latest configuration includes the server.
func isServer(r *raft.Raft, id raft.ServerID) bool {
	return slices.ContainsFunc(servers(r), func(s raft.Server) bool { return s.ID == id })
}

// servers returns the latest configuration. Raft serves it from memory, so this does not block.
func servers(r *raft.Raft) []raft.Server { return r.GetConfiguration().Configuration().Servers }

// pollInterval is how often a blocked RPC checks whether it is still needed. It is short because
// Raft stops replication and heartbeats to a peer only after the RPC returns.
const pollInterval = 50 * time.Millisecond

// isLeader reports whether this server is the leader of term.
func (t *Transport) isLeader(term uint64) bool {
	r := t.raft.Load()
	return r != nil && r.State() == raft.Leader && r.CurrentTerm() == term
}

// deposed reports whether this server is no longer the leader of term, or the peer was removed.
func (t *Transport) deposed(id raft.ServerID, term uint64) bool {
	return !t.isLeader(term) || !isServer(t.raft.Load(), id)
}

// awaitReachable blocks while the peer's heartbeats fail.
func (t *Transport) awaitReachable(id raft.ServerID, term uint64) error {
	for {
		gate := t.peers.gate(id)
		if gate == nil {
			return nil
		}
		select {
		case <-gate:
		case <-t.quit:
			return raft.ErrTransportShutdown
		case <-time.After(pollInterval):
			if t.deposed(id, term) {
				return errDeposed
			}
		}
	}
}

// call runs the RPC f between the calls of the test hook, if there is one.
func (t *Transport) call(id raft.ServerID, kind Message, f func() error) error {
	if t.config.Intercept == nil {
		return f()
	}
	if err := t.config.Intercept(string(id), kind, false); err != nil {
		return err
	}
	if err := f(); err != nil {
		return err
	}
	return t.config.Intercept(string(id), kind, true)
}

// retryPooled sends a request and retries it if it fails quickly. If the peer has restarted, its pooled
// connections are broken, and each of them would otherwise cost an election or a leadership transfer.
func (t *Transport) retryPooled(f func() error) error {
	begin := time.Now()
	err := f()
	for n := 0; n < connPoolSize && err != nil && time.Since(begin) < t.config.ElectionTimeout/4; n++ {
		err = f()
	}
	return err
}

// Connect opens or tests the connections on which this server would send another one its vote request
// and its heartbeats. The requests have term zero, so a server that has a term handles them without effect.
func (t *Transport) Connect(server string) {
	if t.raft.Load().State() == raft.Leader {
		return // its connections are in use
	}
	req := &raft.AppendEntriesRequest{RPCHeader: headerOf(t.config.Server)}
	pools := t.pools.of(raft.ServerID(server))
	for _, pool := range []*raft.NetworkTransport{pools.rpcs, pools.heartbeats} {
		_ = t.retryPooled(func() error {
			if pool.IsShutdown() {
				return nil
			}
			return pool.AppendEntries(raft.ServerID(server), raft.ServerAddress(server), req, &raft.AppendEntriesResponse{})
		})
	}
}

// InstallSnapshot implements [raft.Transport].
func (t *Transport) InstallSnapshot(
	id raft.ServerID, to raft.ServerAddress,
	req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	t.retention.snapshotSent(id, req.LastLogIndex)
	t.outbound.Store(id, nil)
	defer t.outbound.Delete(id)
	err := t.call(id, Snapshot, func() error { return t.sendSnapshot(id, to, req, resp, data) })
	if err == nil && resp.Success {
		t.retention.acknowledged(id, req.LastLogIndex)
	}
	return err
}

// Close closes the underlying transports.
func (t *Transport) Close() error {
	t.pools.close()
	return t.NetworkTransport.Close()
}

// Stop unblocks everything that waits in the transport. It is idempotent.
func (t *Transport) Stop() { t.once.Do(func() { close(t.quit) }) }

// Wait waits for the transport's goroutines to exit. Call it after [Transport.Stop], once all
// connections are closed and Raft has shut down.
func (t *Transport) Wait() {
	t.senders.Wait()
	t.tasks.Wait()
}

var (
	_ raft.Transport   = (*Transport)(nil)
	_ raft.WithPreVote = (*Transport)(nil)
	_ raft.WithClose   = (*Transport)(nil)
)
