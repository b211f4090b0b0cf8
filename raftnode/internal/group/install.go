package group

import (
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/raftnode/internal/storage"
)

// A snapshot on its way when the network is cut, or the sender dies, must not hold up what comes after: the receiver's Raft
// goroutine reads it from the connection, with no deadline, and answers neither a heartbeat nor a candidate meanwhile; the
// sender waits as long as TCP likes, and sends the peer nothing else. So
//
//   - the receiver breaks the connection when nothing of the snapshot came for a while (inbound), and
//   - the sender gives it up when a heartbeat came back after one that failed (outbound): Raft's goroutine does one thing
//     at a time, so the peer is not reading the snapshot any more. It does so too when nothing more of it goes out while
//     heartbeats come back, and when it does not lead any more or the peer was removed.
//
// What the sender has given up is still on its way: TCP delivers it when the network is back. The library would take this server back
// to that snapshot, and clear the log behind it, with entries that it has acknowledged since. So a receiver that has all of a snapshot
// already says so, and keeps what it has.
//
// The library has a deadline for the whole of it, Timing.Transport for each TimeoutScale bytes. That is to be none: a snapshot
// that it ends is sent again from its beginning, and behind a slow link that would go on forever.

// snapshotScale is TimeoutScale, in bytes: no link is as slow as 8 KiB in the time of Timing.Transport.
const snapshotScale = 8 << 10

// inbound is a stream layer that knows the connections that it accepted.
type inbound struct {
	raft.StreamLayer
	mu    sync.Mutex
	conns map[*inboundConn]struct{}
}

// inboundConn is an accepted connection that notes when something came.
type inboundConn struct {
	net.Conn
	layer *inbound
	heard atomic.Int64 // Unix time in nanoseconds
}

// Accept waits for a connection.
func (l *inbound) Accept() (net.Conn, error) {
	raw, err := l.StreamLayer.Accept()
	if err != nil {
		return nil, err
	}
	c := &inboundConn{Conn: raw, layer: l}
	c.heard.Store(time.Now().UnixNano())
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conns == nil {
		l.conns = map[*inboundConn]struct{}{}
	}
	l.conns[c] = struct{}{}
	return c, nil
}

// Read reads.
func (c *inboundConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.heard.Store(time.Now().UnixNano())
	}
	return n, err
}

// Close closes the connection.
func (c *inboundConn) Close() error {
	c.layer.mu.Lock()
	delete(c.layer.conns, c)
	c.layer.mu.Unlock()
	return c.Conn.Close()
}

// breakSilent closes the connections on which something came after begin, and nothing after end. Those that were idle
// before stay, and those on which a message waits for its answer.
func (l *inbound) breakSilent(begin, end time.Time) {
	l.mu.Lock()
	var silent []net.Conn
	for c := range l.conns {
		if at := c.heard.Load(); at >= begin.UnixNano() && at <= end.UnixNano() {
			silent = append(silent, c.Conn)
		}
	}
	l.mu.Unlock()
	for _, c := range silent {
		_ = c.Close()
	}
}

// inboundSnapshot reads a snapshot that is sent to this server.
type inboundSnapshot struct {
	io.Reader
	layer    *inbound
	patience time.Duration
	begin    time.Time
	known    func() bool // says whether this server has all of it; nil when it was asked
}

// errKnown ends the installation of a snapshot that has nothing new.
var errKnown = errors.New("this server has everything that the snapshot has")

// Read reads, and breaks the connection when nothing comes for as long as patience. The first call, on Raft's goroutine, before which
// nothing was changed, fails with errKnown when the server has everything already; the library reads the rest and drops it.
func (s *inboundSnapshot) Read(b []byte) (int, error) {
	if known := s.known; known != nil {
		s.known = nil
		if known() {
			return 0, errKnown
		}
	}
	stalled := time.AfterFunc(s.patience, func() {
		now := time.Now()
		s.layer.breakSilent(s.begin.Add(-s.patience), now.Add(-s.patience/2))
	})
	defer stalled.Stop()
	return s.Reader.Read(b)
}

// consume hands what comes in on to Raft, with an eye on snapshots and votes.
func (t *transport) consume() {
	for {
		var rpc raft.RPC
		select {
		case rpc = <-t.NetworkTransport.Consumer():
		case <-t.quit:
			return
		}
		if t.denyPreVote(rpc) {
			continue
		}
		if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
			t.horizon.observe(req)
		}
		if req, ok := rpc.Command.(*raft.TimeoutNowRequest); ok && t.late(req) {
			rpc.Respond(&raft.TimeoutNowResponse{}, errLost)
			continue
		}
		if req, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok && !t.hand(heartbeatBefore(req)) {
			return
		}
		if rpc.Reader != nil {
			rpc = t.watchSnapshot(rpc)
		}
		if !t.hand(t.withhold(rpc)) {
			return
		}
	}
}

// hand gives Raft a message. It says no when the transport has ended.
func (t *transport) hand(rpc raft.RPC) bool {
	select {
	case t.consumer <- rpc:
		return true
	case <-t.quit:
		return false
	}
}

// heartbeatBefore is a heartbeat from who sends a snapshot, which says no more than the snapshot itself. A server that stands for election notes
// with a snapshot of the same term who leads, and stands on: when that leader is gone, it refuses its vote to everybody else, for ever. A heartbeat has
// it follow, and forget the leader when no more come.
func heartbeatBefore(req *raft.InstallSnapshotRequest) raft.RPC {
	return raft.RPC{
		Command:  &raft.AppendEntriesRequest{RPCHeader: req.RPCHeader, Term: req.Term},
		RespChan: make(chan raft.RPCResponse, 1), // nobody wants the answer
	}
}

// watchSnapshot has a snapshot read with an eye on it. The answer to one that is known is that it was installed: a leader that still
// waits for it goes on behind it.
func (t *transport) watchSnapshot(rpc raft.RPC) raft.RPC {
	known := func() bool { return false }
	if req, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok {
		known = func() bool { return t.has(req.LastLogIndex, req.LastLogTerm) }
	}
	rpc.Reader = &inboundSnapshot{rpc.Reader, t.inbound, t.timing.Election, time.Now(), known}
	return t.answered(rpc, func(a *raft.RPCResponse) {
		if resp, ok := a.Response.(*raft.InstallSnapshotResponse); ok && errors.Is(a.Error, errKnown) {
			resp.Success, a.Error = true, nil
		}
	})
}

// answered has f look at Raft's answer to a message, and change it, before the sender gets it.
func (t *transport) answered(rpc raft.RPC, f func(*raft.RPCResponse)) raft.RPC {
	answers, out := make(chan raft.RPCResponse, 1), rpc.RespChan
	rpc.RespChan = answers
	t.tasks.Go(func() {
		select {
		case a := <-answers:
			f(&a)
			out <- a // never waits: it has room for the one answer
		case <-t.quit:
		}
	})
	return rpc
}

// has says whether this server has an entry of a leader's snapshot, and with it all before: it was applied here, or is in the log.
func (t *transport) has(index, term uint64) bool {
	if r := t.raft.Load(); r != nil && r.AppliedIndex() >= index {
		return true
	}
	var entry raft.Log
	return t.logs.GetLog(index, &entry) == nil && entry.Term == term
}

// logs is the log as Raft sees it. Raft clears it when it installs a snapshot. When the very first entry behind the snapshot conflicts with
// the next leader's, Raft asks the log for the term of the snapshot's last entry, which is gone; without an answer the two logs agree nowhere,
// and the leader would send a snapshot that this server has, without end.
type logs struct {
	*raft.LogCache
	snapshots *storage.Snapshots
	raft      *atomic.Pointer[raft.Raft] // holds nil until Raft has begun
	behind    *behind
}

// GetLog reads an entry. Of the last one in the newest snapshot it knows index and term also when the log does not have it. Nobody is ever
// sent that: a leader reads the entry before first, and has none. A snapshot that was sent here and could not be restored does not count: what is
// appended behind it would leave a gap.
func (l logs) GetLog(index uint64, log *raft.Log) error {
	err := l.LogCache.GetLog(index, log)
	if !errors.Is(err, raft.ErrLogNotFound) || index < 2 || index != l.snapshots.Newest().Load() {
		return err
	}
	if r := l.raft.Load(); r != nil && r.AppliedIndex() < index {
		return err
	}
	list, e := l.snapshots.List()
	if e != nil || len(list) == 0 || list[0].Index != index {
		return err
	}
	*log = raft.Log{Index: index, Term: list[0].Term}
	return nil
}

// StoreLogs appends entries. Into a log that was cleared for a snapshot go those behind that alone: the library takes the very first ones there, when they
// come late, and what follows would leave a gap.
func (l logs) StoreLogs(list []*raft.Log) error {
	if last, err := l.LastIndex(); err != nil {
		return err
	} else if last == 0 && len(list) > 0 && list[0].Index <= l.snapshots.Newest().Load() {
		return errKnown
	}
	return l.LogCache.StoreLogs(list)
}

// DeleteRange deletes entries. When the log is shortened since there is a snapshot, those stay that a peer needs: see behind.
func (l logs) DeleteRange(first, last uint64) error {
	if end, err := l.LastIndex(); err != nil {
		return err
	} else if last < end {
		last = l.behind.cut(last)
	}
	if last < first {
		return nil
	}
	return l.LogCache.DeleteRange(first, last)
}

// outboundSnapshot is a snapshot that is sent from here, until it is given up.
type outboundSnapshot struct {
	mu    sync.Mutex
	data  io.Reader
	read  time.Time // for the last time
	ended bool
}

// Read reads.
func (s *outboundSnapshot) Read(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return 0, errLost
	}
	s.read = time.Now()
	return s.data.Read(b)
}

// stuck says that nothing more of it went out for a time.
func (s *outboundSnapshot) stuck(patience time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.read) >= patience
}

// end sees to it that the data is not read any more: the library closes it.
func (s *outboundSnapshot) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended = true
}

// install sends a snapshot and waits for the answer, or until it is known to be lost.
func (t *transport) install(id raft.ServerID, to raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	own, answer, done := *req, raft.InstallSnapshotResponse{}, make(chan error, 1) // the library uses its own again
	source := &outboundSnapshot{data: data, read: time.Now()}
	defer source.end()
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	t.tasks.Go(func() { done <- t.NetworkTransport.InstallSnapshot(id, to, &own, &answer, source) })
	failing, moment := t.untilFailing(id), (<-chan time.Time)(nil)
	var back <-chan struct{}
	for {
		select {
		case err := <-done:
			*resp = answer
			return err
		case <-failing:
			failing, back = nil, t.untilBack(id)
		case <-back:
			// The answer may be on its way: it was sent before the heartbeat's, on another connection. Longer would be felt: the
			// peer is found 1.5 elections after it has healed at the latest, and is to have everything after two.
			back, moment = nil, time.After(t.timing.Election/8)
		case <-moment:
			return errLost
		case <-t.quit:
			return raft.ErrTransportShutdown
		case <-look.C:
			if t.deposed(id, req.Term) {
				return errDeposed
			}
			if failing != nil && source.stuck(t.timing.Transport) {
				return errLost
			}
		}
	}
}
