package rafttransport

import (
	"errors"
	"slices"

	"github.com/hashicorp/raft"
)

// A server that lost its disk no longer knows which entries it acknowledged or how it voted. Its
// vote could elect a leader that lacks committed entries. Any server that joins with an empty disk
// may be such a server, so it abstains until that is ruled out ([Config.Abstains]). It votes for no
// candidate, including itself, and its copies of entries do not count toward a commit.

var errAbstains = errors.New("this server does not vote yet: it may have lost an earlier data directory")

// withholdAck replaces a successful AppendEntries response with an error if this server abstains
// and is a voter. An abstaining server is never promoted, so such a voter has lost its disk. Its
// acknowledgment could commit entries that the lost disk lacks, and that disk may still come back.
func (t *Transport) withholdAck(rpc raft.RPC) raft.RPC {
	if req, ok := rpc.Command.(*raft.AppendEntriesRequest); !ok || isHeartbeat(req) || !t.config.Abstains() {
		return rpc
	}
	return t.interceptResponse(rpc, func(a *raft.RPCResponse) {
		if resp, ok := a.Response.(*raft.AppendEntriesResponse); ok && resp.Success && t.isVoter() {
			a.Response, a.Error = &raft.AppendEntriesResponse{Term: resp.Term}, errAbstains
		}
	})
}

// isVoter reports whether this server is a voter in its latest configuration.
func (t *Transport) isVoter() bool {
	r := t.raft.Load()
	return r != nil && slices.ContainsFunc(servers(r), func(s raft.Server) bool {
		return s.Suffrage == raft.Voter && s.ID == raft.ServerID(t.config.Server)
	})
}
