package rafttransport

import "github.com/hashicorp/raft"

// consume filters incoming requests and delivers them to Raft.
func (t *Transport) consume() {
	for {
		var rpc raft.RPC
		select {
		case rpc = <-t.NetworkTransport.Consumer():
		case f := <-t.exclusive:
			f()
			continue
		case <-t.quit:
			return
		}
		t.contacts.record(rpc.Command)
		if t.denyPreVote(rpc) || t.respondDuringSnapshot(rpc) {
			continue
		}
		if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && !isHeartbeat(req) && t.config.OnAppend != nil {
			t.config.OnAppend(req)
		}
		if req, ok := rpc.Command.(*raft.TimeoutNowRequest); ok && t.isStaleTimeoutNow(req) {
			rpc.Respond(&raft.TimeoutNowResponse{}, errAbandoned)
			continue
		}
		if req, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok {
			if !t.deliver(heartbeatBefore(req)) {
				return
			}
			rpc = t.watchSnapshot(rpc, req)
		}
		if !t.deliver(t.withholdAck(t.watchPreVote(rpc))) {
			return
		}
	}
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
