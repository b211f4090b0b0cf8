package rafttransport

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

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
	for _, pool := range []*raft.NetworkTransport{t.NetworkTransport, t.heartbeats} {
		_ = t.retryPooled(func() error {
			if pool.IsShutdown() {
				return nil
			}
			return pool.AppendEntries(raft.ServerID(server), raft.ServerAddress(server), req, &raft.AppendEntriesResponse{})
		})
	}
}

// TimeoutNow implements [raft.Transport]. It is the last step of Raft's leadership transfer.
func (t *Transport) TimeoutNow(id raft.ServerID, to raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	t.timeoutNows.Add(1)
	return t.sendTimeoutNow(id, to, req, resp)
}

// TimeoutNowCalls returns how often Raft has called [Transport.TimeoutNow].
func (t *Transport) TimeoutNowCalls() uint64 { return t.timeoutNows.Load() }

// sendTimeoutNow tells a server to start an election. Raft rejects all entries until this call
// returns. The timeout must still cover a new connection: if the leader gave up and appended an entry,
// the candidate would lose.
func (t *Transport) sendTimeoutNow(id raft.ServerID, to raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	reqCopy := *req // carries the current last index: see isStaleTimeoutNow
	reqCopy.Addr = fmt.Appendf(nil, "%s %d", req.Addr, t.raft.Load().LastIndex())
	return t.call(id, TimeoutNow, func() error {
		respCopy, done := raft.TimeoutNowResponse{}, make(chan error, 1)
		t.tasks.Go(func() {
			done <- t.retryPooled(func() error { return t.NetworkTransport.TimeoutNow(id, to, &reqCopy, &respCopy) })
		})
		select {
		case err := <-done:
			*resp = respCopy
			return err
		case <-time.After(t.config.ElectionTimeout):
			return errNoResponse
		case <-t.quit:
			return raft.ErrTransportShutdown
		}
	})
}

// isStaleTimeoutNow reports whether a TimeoutNow request belongs to an abandoned transfer. The
// sender appends its last log index to its address, so the request is stale if this server has
// later entries. hashicorp/raft would start an election however late the request is, and the others
// would vote although they have a leader. A request that arrives before Raft has started also
// counts as stale, because it would be handled only after the log was read.
func (t *Transport) isStaleTimeoutNow(req *raft.TimeoutNowRequest) bool {
	_, text, _ := strings.Cut(string(req.Addr), " ")
	index, err := strconv.ParseUint(text, 10, 64)
	r := t.raft.Load()
	return r == nil || err == nil && r.LastIndex() > index
}

var errNoResponse = errors.New("request abandoned: the peer does not respond")
