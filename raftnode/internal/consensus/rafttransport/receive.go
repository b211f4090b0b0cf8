package rafttransport

import (
	"slices"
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
		case respondToProbe(rpc), t.denyPreVote(rpc):
		case s == nil:
			t.filterAndDeliver(rpc)
		case !s.respond(rpc):
			held, finished = append(held, rpc), s.done
		}
	}
	admit := func(rpc raft.RPC) {
		if t.contacts.admit(rpc.Command) {
			handle(rpc)
		} else {
			rpc.Respond(&raft.AppendEntriesResponse{}, errIgnored)
		}
	}
	for {
		for len(t.backlog) > 0 {
			rpc := t.backlog[0]
			t.backlog = slices.Delete(t.backlog, 0, 1)
			admit(rpc)
		}
		select {
		case rpc := <-t.NetworkTransport.Consumer():
			admit(rpc)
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

// respondToProbe responds to a request of [Transport.Connect], and reports whether rpc is one. It
// only tests a connection, so it must neither wait for Raft nor shorten a snapshot's stall limit.
func respondToProbe(rpc raft.RPC) bool {
	req, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok || req.Term != 0 {
		return false
	}
	rpc.Respond(&raft.AppendEntriesResponse{}, nil)
	return true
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
		t.commits.pass(req)
		if t.config.OnAppend != nil {
			t.config.OnAppend(req)
		}
	case *raft.RequestPreVoteRequest:
		rpc = t.admitNewVoter(t.watchPreVote(rpc))
	case *raft.RequestVoteRequest:
		t.votes.handleRequest(t.admitNewVoter(rpc))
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
	t.deliver(t.withholdAck(rpc))
}

// deliver passes a request to Raft. It returns false if the transport has stopped. Heartbeats do not
// wait behind the request during a long write.
func (t *Transport) deliver(rpc raft.RPC) bool {
	for {
		select {
		case t.consumer <- rpc:
			return true
		case <-t.quit:
			return false
		case <-time.After(t.config.ElectionTimeout / 5):
			t.respondToWaitingHeartbeats()
		}
	}
}

// deliverHeartbeat passes a heartbeat to Raft, or responds for it during a long write.
func (t *Transport) deliverHeartbeat(rpc raft.RPC, req *raft.AppendEntriesRequest) {
	for {
		select {
		case t.consumer <- rpc:
			return
		case <-t.quit:
			return
		case <-time.After(t.config.ElectionTimeout / 5):
			if t.isWritingIn(req.Term) {
				t.respondForRaft(rpc, req)
				return
			}
		}
	}
}

// respondToWaitingHeartbeats responds to the heartbeats that have arrived, if Raft is writing. It
// moves the other requests to the backlog, which so holds at most one for each connection.
func (t *Transport) respondToWaitingHeartbeats() {
	for more := t.async.blocksRaft.Load(); more; {
		select {
		case rpc := <-t.NetworkTransport.Consumer():
			t.backlog = append(t.backlog, rpc)
		default:
			more = false
		}
	}
	t.backlog = slices.DeleteFunc(t.backlog, func(rpc raft.RPC) (responded bool) {
		req, ok := rpc.Command.(*raft.AppendEntriesRequest)
		if !ok || !isHeartbeat(req) || !t.isWritingIn(req.Term) || !t.contacts.admit(req) {
			return false
		}
		t.respondForRaft(rpc, req)
		return true
	})
}

// isWritingIn reports whether Raft is in term, and waits for a write of its log.
func (t *Transport) isWritingIn(term uint64) bool {
	r := t.raft.Load()
	return r != nil && r.CurrentTerm() == term && t.async.blocksRaft.Load()
}

// respondForRaft responds to a heartbeat while Raft writes. Otherwise a stall of all disks would depose
// the leader. The response acknowledges no entry and renews no lease.
func (t *Transport) respondForRaft(rpc raft.RPC, req *raft.AppendEntriesRequest) {
	rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: headerOf(t.config.Server), Term: req.Term, Success: true}, nil)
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
