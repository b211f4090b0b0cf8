package rafttransport

import (
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// A snapshot transfer that is interrupted by a partition or by the sender's death must not block
// later traffic. In hashicorp/raft, the receiver's main goroutine reads the snapshot without a
// deadline, and meanwhile responds to no heartbeat and no candidate. The sender waits until TCP
// gives up, and sends that peer nothing else. Therefore:
//   - The receiver closes the connection if no snapshot data arrives for a while. It waits much
//     longer if nothing else needs its main goroutine (inboundSnapshot.isLost).
//   - Meanwhile its transport responds to heartbeats, with errReceiving.
//   - The sender abandons the transfer if a heartbeat succeeds after one has failed (sendSnapshot).
//     The peer's main goroutine does one thing at a time, so it is no longer reading the snapshot.
//     The sender also abandons it if it stalls while heartbeats succeed, if the sender is no longer
//     the leader, or if the peer was removed.
//
// TCP still delivers an abandoned snapshot once the network recovers. hashicorp/raft would roll the
// receiver back to it and clear the log, including entries acknowledged since. So a receiver that
// already has everything in a snapshot reports success and keeps its state.
//
// hashicorp/raft also has a deadline for the whole transfer: [Config.Timeout] for every
// TimeoutScale bytes. It must never fire, because the snapshot would be resent from the start, and
// on a slow link that would repeat forever.

// snapshotScale is TimeoutScale in bytes. No link is as slow as 8 KiB per [Config.Timeout].
const snapshotScale = 8 << 10

// trackingListener is a stream layer that tracks the connections that it accepts.
type trackingListener struct {
	raft.StreamLayer
	disconnects chan struct{} // size one; signaled when a connection is closed

	mu    sync.Mutex
	conns map[*trackedConn]struct{}
}

// trackedConn is an accepted connection that records when it last received data.
type trackedConn struct {
	net.Conn
	listener *trackingListener
	lastRead atomic.Int64 // Unix time in nanoseconds
}

// Accept implements [net.Listener].
func (l *trackingListener) Accept() (net.Conn, error) {
	raw, err := l.StreamLayer.Accept()
	if err != nil {
		return nil, err
	}
	c := &trackedConn{Conn: raw, listener: l}
	c.lastRead.Store(time.Now().UnixNano())
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conns == nil {
		l.conns = map[*trackedConn]struct{}{}
	}
	l.conns[c] = struct{}{}
	return c, nil
}

// Read implements [io.Reader].
func (c *trackedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.lastRead.Store(time.Now().UnixNano())
	}
	return n, err
}

// Close implements [net.Conn].
func (c *trackedConn) Close() error {
	c.listener.mu.Lock()
	delete(c.listener.conns, c)
	c.listener.mu.Unlock()
	select {
	case c.listener.disconnects <- struct{}{}:
	default:
	}
	return c.Conn.Close()
}

// closeStalled closes the connections that last received data between begin and end. It spares
// those that were idle before begin, and those with a recent request that awaits its response.
func (l *trackingListener) closeStalled(begin, end time.Time) {
	l.mu.Lock()
	var stalled []net.Conn
	for c := range l.conns {
		if at := c.lastRead.Load(); at >= begin.UnixNano() && at <= end.UnixNano() {
			stalled = append(stalled, c.Conn)
		}
	}
	l.mu.Unlock()
	for _, c := range stalled {
		_ = c.Close()
	}
}

// inboundSnapshot reads a snapshot that this server is receiving.
type inboundSnapshot struct {
	io.Reader
	term      uint64 // the sender's
	begin     time.Time
	redundant func() bool   // reports whether this server has all of it; nil after the first Read
	done      chan struct{} // closed when Raft has finished with it

	readingSince atomic.Pointer[time.Time] // nil between two calls of Read
	blocksOthers atomic.Bool               // an election or another request waits for Raft's main goroutine
}

// errRedundant aborts the installation of a snapshot that contains nothing new.
var errRedundant = errors.New("this server already has every entry of the snapshot")

// Read reads the snapshot. The first call returns errRedundant if the server already has
// everything. That call runs on Raft's main goroutine before any state is changed, and Raft then
// discards the rest of the snapshot.
func (s *inboundSnapshot) Read(b []byte) (int, error) {
	if redundant := s.redundant; redundant != nil {
		s.redundant = nil
		if redundant() {
			return 0, errRedundant
		}
	}
	s.readingSince.Store(new(time.Now()))
	defer s.readingSince.Store(nil)
	return s.Reader.Read(b)
}

// isLost reports whether the transfer has stalled for too long. The next one would start from the
// first byte, so the limit is the time that this one has taken, within one to ten RPC timeouts.
func (s *inboundSnapshot) isLost(c *Config) bool {
	since := s.readingSince.Load()
	if since == nil {
		return false
	}
	limit := min(max(since.Sub(s.begin), c.Timeout), 10*c.Timeout)
	if s.blocksOthers.Load() {
		limit = c.ElectionTimeout
	}
	return time.Since(*since) >= limit
}

// AbandonStalledSnapshot limits the stalls of the incoming snapshot, if there is one, to an election
// timeout. Raft cannot take part in an election while it waits for the data.
func (t *Transport) AbandonStalledSnapshot() {
	if s := t.inbound.Load(); s != nil {
		s.blocksOthers.Store(true)
	}
}

// errReceiving is the response to a heartbeat during a snapshot transfer. The sender recognizes it by
// its text.
var errReceiving = errors.New("this server is receiving a snapshot")

// respond responds to a heartbeat while Raft is receiving s, and reports whether it did. Any other
// request, and a later leader's heartbeat, must wait for Raft.
func (s *inboundSnapshot) respond(rpc raft.RPC) bool {
	if req, ok := rpc.Command.(*raft.AppendEntriesRequest); !ok || !isHeartbeat(req) || req.Term > s.term {
		s.blocksOthers.Store(true)
		return false
	}
	rpc.Respond(&raft.AppendEntriesResponse{Term: s.term}, errReceiving)
	return true
}

// closeIfLost closes the connection of an incoming snapshot that is lost. It returns when Raft has
// finished with s.
func (t *Transport) closeIfLost(s *inboundSnapshot) {
	for t.inbound.Load() == s {
		if election := t.config.ElectionTimeout; s.isLost(&t.config) {
			t.listener.closeStalled(s.begin.Add(-election), time.Now().Add(-election/2))
		}
		select {
		case <-time.After(pollInterval):
		case <-t.quit:
			return
		}
	}
}

// heartbeatBefore returns a synthetic heartbeat from the sender of a snapshot. It claims nothing
// that the snapshot request does not. If a candidate receives a snapshot of its own term,
// hashicorp/raft records the leader but stays a candidate. Should that leader die, the candidate
// denies its vote to all others forever. A heartbeat makes it a follower, which clears the leader
// when heartbeats stop.
func heartbeatBefore(req *raft.InstallSnapshotRequest) raft.RPC {
	return raft.RPC{
		Command:  &raft.AppendEntriesRequest{RPCHeader: req.RPCHeader, Term: req.Term},
		RespChan: make(chan raft.RPCResponse, 1), // the response is discarded
	}
}

// watchSnapshot wraps the reader of an incoming snapshot in an inboundSnapshot. A redundant
// snapshot is reported as installed, so a leader that still waits for it continues with the entries
// after it.
func (t *Transport) watchSnapshot(rpc raft.RPC, req *raft.InstallSnapshotRequest) raft.RPC {
	s := &inboundSnapshot{Reader: rpc.Reader, term: req.Term, begin: time.Now(), done: make(chan struct{})}
	s.redundant = func() bool { return t.hasEntry(req.LastLogIndex, req.LastLogTerm) }
	// Raft reads a redundant snapshot only to discard it, and the leader's entries wait for that.
	s.blocksOthers.Store(s.redundant())
	rpc.Reader = s
	t.inbound.Store(s)
	t.tasks.Go(func() { t.closeIfLost(s) })
	return t.interceptResponse(rpc, func(a *raft.RPCResponse) {
		t.inbound.CompareAndSwap(s, nil)
		close(s.done)
		if resp, ok := a.Response.(*raft.InstallSnapshotResponse); ok && errors.Is(a.Error, errRedundant) {
			resp.Success, a.Error = true, nil
		}
	})
}

// hasEntry reports whether this server has applied or stored the last entry of a leader's snapshot,
// and therefore all entries before it.
func (t *Transport) hasEntry(index, term uint64) bool {
	if r := t.raft.Load(); r != nil && r.AppliedIndex() >= index {
		return true
	}
	var entry raft.Log
	return t.logs.GetLog(index, &entry) == nil && entry.Term == term
}

// SendsNeededSnapshot reports whether this server, as the leader, cannot commit until a snapshot that
// it is sending has arrived: the reachable voters are a majority only with the receivers.
func (t *Transport) SendsNeededSnapshot() bool {
	voters, available, receiving := 0, 0, 0
	for _, s := range servers(t.raft.Load()) {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if _, ok := t.outbound.Load(s.ID); ok {
			receiving++
		} else if t.peers.gate(s.ID) == nil { // also true of this server
			available++
		}
	}
	majority := voters/2 + 1
	return available < majority && available+receiving >= majority
}

// outboundSnapshot reads a snapshot that this server is sending, until it is aborted.
type outboundSnapshot struct {
	mu       sync.Mutex
	data     io.Reader
	lastRead time.Time
	aborted  bool
}

// Read implements [io.Reader].
func (s *outboundSnapshot) Read(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.aborted {
		return 0, errAbandoned
	}
	s.lastRead = time.Now()
	return s.data.Read(b)
}

// stalled reports whether no data was read for timeout.
func (s *outboundSnapshot) stalled(timeout time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.lastRead) >= timeout
}

// abort prevents further reads, because Raft closes the data once InstallSnapshot returns.
func (s *outboundSnapshot) abort() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.aborted = true
}

// sendSnapshot sends a snapshot and waits for the response, or until the transfer is known to be
// lost.
func (t *Transport) sendSnapshot(
	id raft.ServerID, to raft.ServerAddress,
	req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	// Raft reuses req and resp after an early return
	reqCopy, respCopy, done := *req, raft.InstallSnapshotResponse{}, make(chan error, 1)
	source := &outboundSnapshot{data: data, lastRead: time.Now()}
	defer source.abort()
	poll := time.NewTicker(pollInterval)
	defer poll.Stop()
	t.tasks.Go(func() { done <- t.pools.of(id).rpcs.InstallSnapshot(id, to, &reqCopy, &respCopy, source) })
	failing, grace := t.peers.failingCh(id), (<-chan time.Time)(nil)
	var recovered <-chan struct{}
	for {
		select {
		case err := <-done:
			*resp = respCopy
			return err
		case <-failing:
			failing, recovered = nil, t.peers.recoveredCh(id)
		case <-recovered:
			// The response may still be in flight: it was sent before the heartbeat's, but on
			// another connection. The grace period is short because a healed peer is detected
			// within 1.5 election timeouts and should have caught up within two.
			recovered, grace = nil, time.After(t.config.ElectionTimeout/8)
		case <-grace:
			return errAbandoned
		case <-t.quit:
			return raft.ErrTransportShutdown
		case <-poll.C:
			if t.deposed(id, req.Term) {
				return errDeposed
			}
			if failing != nil && source.stalled(t.config.Timeout) {
				return errAbandoned
			}
		}
	}
}
