package rafttransport

import (
	"context"
	"errors"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// This file lets package failover observe the leader and start an election. hashicorp/raft's own
// timer stays as the fallback: it fires one to three election timeouts after the last heartbeat.

// Contact describes the latest request from a leader. Two values are equal only if no request has
// arrived in between.
type Contact struct {
	// Leader is empty if there has been no request since the start or the last [Transport.Campaign].
	Leader string
	Term   uint64
	At     time.Time

	serial uint64
}

// contactTracker holds the latest Contact.
type contactTracker struct {
	mu     sync.Mutex
	latest Contact
	// The leader of ignoredTerm is ignored until ignoredUntil.
	ignoredTerm  uint64
	ignoredUntil time.Time
}

// admit records a request if it comes from a leader that is not known to be deposed. It returns false
// if that leader is ignored.
func (k *contactTracker) admit(command any) bool {
	var leader []byte
	var term uint64
	switch req := command.(type) {
	case *raft.AppendEntriesRequest:
		leader, term = req.ID, req.Term
	case *raft.InstallSnapshotRequest:
		leader, term = req.ID, req.Term
	default:
		return true
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	c := &k.latest
	if term < c.Term || term == 0 {
		return true
	}
	if _, isAppend := command.(*raft.AppendEntriesRequest); isAppend && k.ignoresLocked(term) {
		return false
	}
	if c.Leader != string(leader) { // the comparison does not allocate
		c.Leader = string(leader)
	}
	c.Term, c.At, c.serial = term, time.Now(), c.serial+1
	return true
}

// ignores reports whether the leader of term is ignored.
func (k *contactTracker) ignores(term uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.ignoresLocked(term)
}

func (k *contactTracker) ignoresLocked(term uint64) bool {
	return term == k.ignoredTerm && time.Now().Before(k.ignoredUntil)
}

var errIgnored = errors.New("this leader has failed its followers' test, and they are replacing it")

// Ignore rejects the entries and heartbeats of the leader of term for d, so that this server's log
// stays as it is until the vote. To Raft that is a loss of messages, so it cannot affect safety.
func (t *Transport) Ignore(term uint64, d time.Duration) {
	t.contacts.mu.Lock()
	defer t.contacts.mu.Unlock()
	t.contacts.ignoredTerm, t.contacts.ignoredUntil = term, time.Now().Add(d)
}

// Commit is a leader's term and commit index.
type Commit struct{ Term, Index uint64 }

// LastCommit returns this server's commit index, or zero if it does not lead. pending reports whether
// it has entries after that index.
func (t *Transport) LastCommit() (c Commit, pending bool) {
	r := t.raft.Load()
	c = Commit{Term: r.CurrentTerm(), Index: r.CommitIndex()}
	if !t.isLeader(c.Term) {
		return Commit{}, false
	}
	return c, r.LastIndex() > c.Index
}

// Contact returns the latest request from a leader. current reports whether this server is still in
// that leader's term.
func (t *Transport) Contact() (c Contact, current bool) {
	t.contacts.mu.Lock()
	c = t.contacts.latest
	t.contacts.mu.Unlock()
	r := t.raft.Load()
	return c, c.Leader != "" && r != nil && r.CurrentTerm() == c.Term
}

// Disconnects returns a channel that is ready after an incoming connection has been closed. It
// supports one reader.
func (t *Transport) Disconnects() <-chan struct{} { return t.listener.disconnects }

// Refuses reports whether a server's machine refuses connections to its Raft port, which means that
// the process has exited. A timeout or a local error shows nothing about the server.
func (t *Transport) Refuses(server string, timeout time.Duration) bool {
	const attempts = 3 // an exiting process may still accept a connection, and then close it
	deadline := time.Now().Add(timeout)
	for n := 0; n < attempts && time.Now().Before(deadline); n++ {
		c, err := t.config.Stream.Dial(raft.ServerAddress(server), time.Until(deadline))
		if err == nil {
			_ = c.Close()
			return false
		}
		if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ECONNRESET) {
			return true
		}
	}
	return false
}

// FollowerState is Raft's state between two requests.
type FollowerState struct {
	// LastTerm and LastIndex identify the last entry of the log.
	LastTerm, LastIndex uint64
	// Handled is when Raft last finished a request from a leader.
	Handled time.Time
}

var errNotStarted = errors.New("this server has no Raft state yet")

// State waits until Raft has handled the request that it is working on, and returns its state. A
// follower whose disk is busy has an outdated log and has read no heartbeats.
func (t *Transport) State(ctx context.Context) (FollowerState, error) {
	if err := t.awaitIdle(ctx); err != nil {
		return FollowerState{}, err
	}
	r := t.raft.Load()
	var last raft.Log
	if err := t.logs.GetLog(r.LastIndex(), &last); err != nil {
		return FollowerState{}, err
	}
	return FollowerState{LastTerm: last.Term, LastIndex: last.Index, Handled: r.LastContact()}, nil
}

// awaitIdle waits until Raft has handled the request that it is working on.
func (t *Transport) awaitIdle(ctx context.Context) error {
	if r := t.raft.Load(); r == nil || r.CurrentTerm() == 0 {
		return errNotStarted
	}
	// Raft rejects a request of term zero without any effect.
	_, err := t.callLocal(ctx, &raft.AppendEntriesRequest{RPCHeader: headerOf(t.config.Server)})
	return err
}

// callLocal passes a request to this server's Raft and waits for the response.
func (t *Transport) callLocal(ctx context.Context, request any) (any, error) {
	responses := make(chan raft.RPCResponse, 1)
	for consumer := t.consumer; ; consumer = nil {
		select {
		case consumer <- raft.RPC{Command: request, RespChan: responses}:
		case a := <-responses:
			return a.Response, a.Error
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-t.quit:
			return nil, raft.ErrTransportShutdown
		}
	}
}

func headerOf(server string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(server), Addr: []byte(server)}
}
