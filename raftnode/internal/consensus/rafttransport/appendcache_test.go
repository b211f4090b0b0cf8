package rafttransport

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestEmptyAppendCache_Hold(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		written    uint64
		after100ms func(*emptyAppendCache)
		held       time.Duration
		cached     bool
	}{
		"late heartbeat":    {7, func(*emptyAppendCache) {}, 250 * ms, false},
		"heartbeat":         {7, func(k *emptyAppendCache) { k.recordHeartbeat("s2", true) }, 350 * ms, false},
		"failed heartbeat":  {7, func(k *emptyAppendCache) { k.recordHeartbeat("s2", false) }, 100 * ms, false},
		"deposed":           {7, func(k *emptyAppendCache) { k.observe(&raft.Observation{Data: raft.Follower}) }, 100 * ms, true},
		"new entry":         {7, func(k *emptyAppendCache) { k.recordWrite(8); k.recordHeartbeat("s2", true) }, 100 * ms, true},
		"entry in progress": {8, func(*emptyAppendCache) {}, 0, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			k := &emptyAppendCache{election: time.Second, peers: map[raft.ServerID]*cachedAppend{}, written: c.written}
			req := &raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 7, PrevLogTerm: 2, LeaderCommitIndex: 7}
			k.record("s2", req, &raft.AppendEntriesResponse{Success: true})
			defer time.AfterFunc(100*ms, func() { c.after100ms(k) }).Stop()
			begin := time.Now()
			cached := k.serve("s2", req, &raft.AppendEntriesResponse{}, func() bool { return false })
			if held := time.Since(begin); held != c.held || cached != c.cached {
				t.Errorf("%s: got %v after %v, want %v after %v", name, cached, held, c.cached, c.held)
			}
		})
	}
}
