package rafttransport

import (
	"time"

	"github.com/hashicorp/raft"
)

// consume handles incoming requests. Raft takes none while it receives a snapshot, so consume holds
// them back, and stays free to respond to heartbeats.
func (t *Transport) consume() {
	var held []raft.RPC          // at most one for each connection
	var finished <-chan struct{} // of the snapshot that they wait for
	handle := func(rpc raft.RPC) {
		switch s := t.inbound.Load(); {
		case t.denyPreVote(rpc):
		case s == nil:
			t.filterAndDeliver(rpc)
		case !s.respond(rpc):
			held, finished = append(held, rpc), s.done
		}
	}
	for {
		select {
		case rpc := <-t.NetworkTransport.Consumer():
			if t.contacts.admit(rpc.Command) {
				handle(rpc)
			} else {
				rpc.Respond(&raft.AppendEntriesResponse{}, errIgnored)
			}
		case <-finished:
			due := held
			held, finished = nil, nil
			for _, rpc := range due {
				handle(rpc)
			}
		case f := <-t.exclusive:
			f()
		case <-t.quit:
			return
		}
	}
}

// filterAndDeliver passes a request to Raft, unless the transport must reject it.
func (t *Transport) filterAndDeliver(rpc raft.RPC) {
	if err := t.async.awaitSync(wholeLog); err != nil {
		rpc.Respond(nil, err)
		return
	}
	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		if isHeartbeat(req) {
			t.deliverHeartbeat(rpc, req)
			return
		}
		if t.config.OnAppend != nil {
			t.config.OnAppend(req)
		}
	case *raft.RequestVoteRequest:
		t.votes.handleRequest(rpc)
		return
	case *raft.TimeoutNowRequest:
		if t.isStaleTimeoutNow(req) {
			rpc.Respond(&raft.TimeoutNowResponse{}, errAbandoned)
			return
		}
	case *raft.InstallSnapshotRequest:
		if !t.deliver(heartbeatBefore(req)) {
			return
		}
		rpc = t.watchSnapshot(rpc, req)
	}
	t.deliver(t.withholdAck(t.watchPreVote(rpc)))
}

// deliver passes a request to Raft. It returns false if the transport has stopped.
func (t *Transport) deliver(rpc raft.RPC) bool {
	select {
	case t.consumer <- rpc:
		return true
	case <-t.quit:
		return false
	}
}

// deliverHeartbeat passes a heartbeat to Raft, or responds for it during a long write. Otherwise a stall
// of all disks would depose the leader. The response acknowledges no entry and renews no lease.
func (t *Transport) deliverHeartbeat(rpc raft.RPC, req *raft.AppendEntriesRequest) {
	for {
		select {
		case t.consumer <- rpc:
			return
		case <-t.quit:
			return
		case <-time.After(t.config.ElectionTimeout / 5):
			if r := t.raft.Load(); r != nil && r.CurrentTerm() == req.Term && t.async.blocksRaft.Load() {
				rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: headerOf(t.config.Server), Term: req.Term, Success: true}, nil)
				return
			}
		}
	}
}

// interceptResponse lets f modify Raft's response to rpc before it is sent.
func (t *Transport) interceptResponse(rpc raft.RPC, f func(*raft.RPCResponse)) raft.RPC {
	responses, out := make(chan raft.RPCResponse, 1), rpc.RespChan
	rpc.RespChan = responses
	t.tasks.Go(func() {
		select {
		case a := <-responses:
			f(&a)
			out <- a // never blocks: the channel has room for the one response
		case <-t.quit:
		}
	})
	return rpc
}
