package rafttransport

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

// TimeoutNow implements [raft.Transport]. It is the last step of Raft's leadership transfer.
func (t *Transport) TimeoutNow(id raft.ServerID, to raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	t.timeoutNows.Add(1)
	return t.sendTimeoutNow(id, to, req, resp)
}

// TimeoutNowCalls returns how often Raft has called [Transport.TimeoutNow].
func (t *Transport) TimeoutNowCalls() uint64 { return t.timeoutNows.Load() }

// Nominate tells a follower to become a candidate. Unlike Raft's leadership transfer, it needs
// neither this server's disk nor Raft's main goroutine, which waits for that disk.
func (t *Transport) Nominate(server string) error {
	req := &raft.TimeoutNowRequest{RPCHeader: headerOf(t.config.Server)}
	return t.sendTimeoutNow(raft.ServerID(server), raft.ServerAddress(server), req, &raft.TimeoutNowResponse{})
}

// sendTimeoutNow tells a server to start an election. Raft rejects all entries until this call
// returns. The timeout must still cover a new connection: if the leader gave up and appended an entry,
// the candidate would lose.
func (t *Transport) sendTimeoutNow(
	id raft.ServerID, to raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse,
) error {
	reqCopy := *req // carries the current last index: see isStaleTimeoutNow
	reqCopy.Addr = fmt.Appendf(nil, "%s %d", req.Addr, t.raft.Load().LastIndex())
	return t.call(id, TimeoutNow, func() error {
		respCopy, done := raft.TimeoutNowResponse{}, make(chan error, 1)
		t.tasks.Go(func() {
			done <- t.retryPooled(func() error { return t.pools.of(id).rpcs.TimeoutNow(id, to, &reqCopy, &respCopy) })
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
	return r == nil || (err == nil && r.LastIndex() > index)
}

var errNoResponse = errors.New("request abandoned: the peer does not respond")
