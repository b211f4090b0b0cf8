package rafttransport_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/grouptest"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/consensus/rafttransport"
	"github.com/berth/berth/raftnode/internal/consensus/storage"
)

// deposeQuietly lets another server become the leader while old can learn of it only from
// heartbeats: its own appends are blocked, and only the new leader's heartbeats reach it.
func deposeQuietly(r *grouptest.Rules, old string, to string) {
	r.Add(&grouptest.Rule{From: old, Kinds: []raftgroup.Message{rafttransport.Append}})
	r.Add(&grouptest.Rule{From: to, To: old, Kinds: []raftgroup.Message{rafttransport.Vote, rafttransport.PreVote, rafttransport.Append}})
}

// hashicorp/raft#695: if a heartbeat of a newer term is handled concurrently with a leader's write,
// that entry gets the newer term. Two logs then hold different entries at the same index and term,
// and the replicas diverge permanently.
func TestFault695_HeartbeatFastPath(t *testing.T) {
	differ := false
	for range 10 { // the old leader's lease check may come first
		differ = stockDiffers695(t)
		if differ {
			break
		}
	}
	if !differ {
		t.Error("unmodified hashicorp/raft never diverged, so the test does not reproduce the defect")
	}
	for range 10 {
		grouptest.Run(t, 3, deposedByHeartbeat)
	}
}

// deposedByHeartbeat makes a leader learn from a heartbeat that it was deposed, and write before
// it learns anything else.
func deposedByHeartbeat(t *testing.T, c *grouptest.Cluster) {
	old := c.Leader(nil)
	old.MustPropose(grouptest.Join("m1"))
	time.Sleep(100 * time.Millisecond)
	next, third := c.Others(old)[0], c.Others(old)[1]
	deposeQuietly(&c.Rules, old.Name, next.Name)
	hold := c.Rules.Add(&grouptest.Rule{From: next.Name, To: old.Name, Kinds: []raftgroup.Message{rafttransport.Heartbeat}})
	if err := third.TimeoutNow(next.Name); err != nil {
		t.Fatal(err)
	}
	for next.Group.Tenure() == nil {
		time.Sleep(time.Millisecond)
	}
	synctest.Wait()
	c.Rules.Remove(hold)
	for {
		_, was := old.Group.Leader()
		if _, is := next.Group.Leader(); is == was {
			break
		}
		time.Sleep(time.Millisecond)
	}
	done := make(chan error)
	go func() {
		_, err := old.Propose(grouptest.Place("BOGUS"))
		done <- err
	}()
	synctest.Wait()
	c.Rules.Clear()
	if err := <-done; err == nil {
		t.Error("Propose on a deposed leader succeeded, want an error")
	}
	time.Sleep(5 * time.Second)
	next.MustPropose(grouptest.Place("last"))
	if e, _ := c.Agree().Lookup(placement.Identity{Kind: "cart", Key: "BOGUS"}); e.Phase != placement.Absent {
		t.Errorf("the failed command left %+v, want no placement", e)
	}
	// The state machine rejects entries written in the wrong term, so compare the logs, not the
	// states.
	sameLogs(t, c)
}

// sameLogs compares the entries that the servers have in common. Entries with the same index and
// term must be equal.
func sameLogs(t *testing.T, c *grouptest.Cluster) {
	t.Helper()
	for _, n := range c.Nodes[1:] {
		last, _ := n.Disk.LastIndex()
		for i := uint64(1); i <= last; i++ {
			var a, b raft.Log
			if c.Nodes[0].Disk.GetLog(i, &a) != nil || n.Disk.GetLog(i, &b) != nil {
				continue
			}
			if a.Term == b.Term && (a.Type != b.Type || !bytes.Equal(a.Data, b.Data)) {
				t.Errorf("entry %d of term %d: %s has %v %q, %s has %v %q", i, a.Term, c.Nodes[0].Name, a.Type, a.Data, n.Name, b.Type, b.Data)
			}
		}
	}
}

// Heartbeats are handled on Raft's main goroutine, so none changes the term while that waits for the disk.
func TestFault695_NoHeartbeatFastPath(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := settledLeader(c)
		busy := c.Others(l)[0]
		busy.Disk.Stall(true)
		l.MustPropose(grouptest.Place("1")) // committed by the other follower
		synctest.Wait()
		_, term := busy.Group.Leader()
		heartbeat := &raft.AppendEntriesRequest{RPCHeader: l.Header(), Term: term + 1}
		result := make(chan error, 1)
		go func() {
			result <- l.Group.Transport().NetworkTransport.AppendEntries(raft.ServerID(busy.Name), raft.ServerAddress(busy.Name), heartbeat, &raft.AppendEntriesResponse{})
		}()
		time.Sleep(c.Timing.Election * 9 / 10)
		if _, got := busy.Group.Leader(); got != term || len(result) > 0 {
			t.Errorf("got term %d and %d responses while Raft's goroutine was blocked, want %d and none", got, len(result), term)
		}
		busy.Disk.Stall(false)
		err := <-result
		if _, got := busy.Group.Leader(); err != nil || got == term {
			t.Errorf("got %v and term %d after the disk resumed, want a newer term", err, got)
		}
	})
}

func stockDiffers695(t *testing.T) (differ bool) {
	synctest.Test(t, func(t *testing.T) {
		s := grouptest.NewStock(t, func(c *raft.Config) { c.LeaderLeaseTimeout = time.Second })
		defer s.Close()
		old := s.Leader(nil)
		if err := old.Raft.Apply([]byte("first"), 0).Error(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(300 * time.Millisecond)
		next := s.Others(old)[0]
		deposeQuietly(&s.Rules, old.Name, next.Name)
		// Start the election immediately, before the old leader's lease expires.
		hold := s.Rules.Add(&grouptest.Rule{From: next.Name, To: old.Name, Kinds: []raftgroup.Message{rafttransport.Heartbeat}})
		third := s.Others(old, next)[0]
		if err := third.TimeoutNow(next.Name); err != nil {
			t.Fatal(err)
		}
		for next.Raft.State() != raft.Leader {
			time.Sleep(time.Millisecond)
		}
		synctest.Wait()
		s.Rules.Remove(hold)
		for old.Raft.CurrentTerm() != next.Raft.CurrentTerm() {
			time.Sleep(time.Millisecond)
		}
		// The heartbeat has changed the term; the old leader's loop still waits for work.
		bogus := old.Raft.Apply([]byte("BOGUS"), 0)
		s.Rules.Clear()
		time.Sleep(5 * time.Second)
		_ = bogus.Error()
		if err := next.Raft.Apply([]byte("last"), 0).Error(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		differ = !slices.Equal(old.FSM.Applied(), next.FSM.Applied())
	})
	return differ
}

// hashicorp/raft#612: with pipelining, one rejected append permanently blocks replication to that
// follower, and Shutdown with it.
func TestFault612_RejectedAppend(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.MustPropose(grouptest.Join("m1"))
		failing := c.Others(l)[0]
		// The hang is intermittent, so also check directly that Raft gets no pipeline.
		if _, err := raft.Transport(l.Group.Transport()).AppendEntriesPipeline(raft.ServerID(failing.Name), raft.ServerAddress(failing.Name)); !errors.Is(err, raft.ErrPipelineReplicationNotSupported) {
			t.Fatalf("AppendEntriesPipeline = %v, want ErrPipelineReplicationNotSupported", err)
		}
		for round := range 5 {
			done := make(chan struct{})
			go func() {
				defer close(done)
				for i := range 100 {
					l.MustPropose(grouptest.Place(fmt.Sprintf("%d-%d", round, i)))
				}
			}()
			// A disk error would normally stop the server. Here it keeps running, so that
			// replication to it can be observed.
			failing.Disk.Fail(1)
			<-done
			c.Agree()
		}
		if stopped, _ := failing.Stops(); len(stopped) != 1 {
			t.Errorf("the disk's errors were reported %d times, want once", len(stopped))
		}
	})
}

// A follower treats its log as committed up to the leader's commit index, including entries of an
// earlier leader that lie beyond the request. It suffices that a new leader builds a request
// without entries and sends it after its first entries have committed.
func TestFault_CommitBeyondMessage(t *testing.T) {
	for range 5 { // Raft randomizes when it sends
		grouptest.Run(t, 3, commitBeyondMessage)
	}
}

func commitBeyondMessage(t *testing.T, c *grouptest.Cluster) {
	old := c.Leader(nil)
	old.MustPropose(grouptest.Join("m1"))
	c.Agree()
	// The old leader's last entry reaches no server, and it learns of the next leader only from
	// heartbeats.
	c.Rules.Add(&grouptest.Rule{From: old.Name, Drop: true})
	c.Rules.Add(&grouptest.Rule{To: old.Name, Kinds: []raftgroup.Message{rafttransport.Vote, rafttransport.PreVote, rafttransport.Append}, Drop: true})
	done := make(chan error)
	go func() {
		_, err := old.Propose(grouptest.Place("BOGUS"))
		done <- err
	}()
	for _, n := range c.Others(old) {
		n.Disk.Slow(200 * time.Millisecond)
	}
	leads := func(n *grouptest.Node) bool {
		name, _ := n.Group.Leader()
		return name == n.Name
	}
	for !slices.ContainsFunc(c.Others(old), leads) {
		time.Sleep(time.Millisecond)
	}
	time.Sleep(time.Millisecond)
	for _, n := range c.Others(old) {
		n.Disk.Slow(0) // except for the term's first entry, which is being written
	}
	time.Sleep(190 * time.Millisecond)
	c.Rules.Clear()
	if err := <-done; err == nil {
		t.Error("Propose on a deposed leader succeeded, want an error")
	}
	time.Sleep(time.Second)
	c.Leader(nil).MustPropose(grouptest.Place("last"))
	if e, _ := c.Agree().Lookup(placement.Identity{Kind: "cart", Key: "BOGUS"}); e.Phase != placement.Absent {
		t.Errorf("the uncommitted command left %+v, want no placement", e)
	}
}

// slowReads is a log that blocks a reader after it has read a given entry.
type slowReads struct {
	raft.LogStore
	index  atomic.Uint64 // zero blocks no reader
	resume chan struct{}
}

func (s *slowReads) GetLog(index uint64, l *raft.Log) error {
	err := s.LogStore.GetLog(index, l)
	if index == s.index.Load() {
		<-s.resume
	}
	return err
}

// A leader that is deposed while it builds a request may include the next leader's entries after
// its own. A follower that does not know the next leader yet accepts them, and later leaders find
// that the end of its log matches theirs.
func TestFault_MessageOfTwoLeaders(t *testing.T) {
	logs := map[string]*slowReads{}
	grouptest.Run(t, 5, func(t *testing.T, c *grouptest.Cluster) {
		old := c.Leader(nil)
		old.MustPropose(grouptest.Join("m1"))
		c.Agree()
		log, stale := logs[old.Name], c.Others(old)[0]
		c.Rules.Add(&grouptest.Rule{From: stale.Name, Drop: true})
		for _, n := range c.Others(old, stale) {
			c.Rules.Add(&grouptest.Rule{From: old.Name, To: n.Name, Drop: true})
			c.Rules.Add(&grouptest.Rule{From: n.Name, To: stale.Name, Drop: true})
		}
		go func() { _, _ = old.Propose(grouptest.Place("BOGUS")) }() // reaches one server
		time.Sleep(200 * time.Millisecond)
		last, _ := stale.Disk.LastIndex()
		if err := old.Group.TakeSnapshot(); err != nil { // from now on, entries are read from the log store
			t.Fatal(err)
		}
		log.index.Store(last)
		time.Sleep(30 * time.Millisecond)
		go func() { _, _ = old.Propose(grouptest.Join("bogus")) }() // urgent, so it does not wait for the first
		synctest.Wait()
		log.resume <- struct{}{} // the next request must include this entry too
		time.Sleep(30 * time.Millisecond)
		log.index.Store(0)
		next := c.Leader(old)
		for name := ""; name != next.Name; name, _ = old.Group.Leader() {
			time.Sleep(time.Millisecond)
		}
		time.Sleep(100 * time.Millisecond)
		close(log.resume)
		third := c.Others(old, stale, next)[0]
		if err := next.Group.Transfer(t.Context(), third.Name, third.Progress); err != nil {
			t.Fatal(err)
		}
		c.Leader(next)
		time.Sleep(time.Second)
		c.Rules.Clear()
		third.MustPropose(grouptest.Place("last"))
		c.Agree()
	}, grouptest.WithConfig(func(c *raftgroup.Config) {
		c.TrailingLogs = 1
		s := &slowReads{LogStore: c.Stores.Log, resume: make(chan struct{})}
		logs[c.Server] = s
		c.Stores.Log = storage.NewLog(s, c.Stores.Log.Close, "memory", storage.NewGuard(time.Minute, func(err error) { t.Error(err) }))
	}))
}

// The log's first entries are in flight to a new server when it is partitioned, and arrive after it
// has installed a snapshot. Storing them would leave a gap in its log, and the next start would
// reject the data directory.
func TestAppend_LateArrivalLeavesNoGap(t *testing.T) {
	grouptest.Run(t, 4, func(t *testing.T, c *grouptest.Cluster) {
		l, late := c.Leader(nil), c.Nodes[3]
		for range 20 {
			l.MustPropose(grouptest.Join("m"))
		}
		hold := c.Rules.Add(&grouptest.Rule{From: l.Name, To: late.Name, Kinds: []raftgroup.Message{rafttransport.Append}, Answers: true})
		if err := l.Group.AddServer(context.Background(), late.Name); err != nil {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond) // it has reported an empty log
		c.Isolate(late, true)
		c.Rules.Remove(hold)
		for range 300 {
			l.MustPropose(grouptest.Join("m"))
		}
		sendSnapshotIntoPartition(t, c, l)
		time.Sleep(3300 * time.Millisecond) // TCP retransmits after 0.2, 0.6, 1.4, 3.0 and 6.2 s
		c.Isolate(late, false)
		c.Agree()
		time.Sleep(10 * time.Second)
		for range 3 {
			l.MustPropose(grouptest.Join("m"))
		}
		c.Agree()
		first, _ := late.Disk.FirstIndex()
		last, _ := late.Disk.LastIndex()
		for i := first; i <= last; i++ {
			var e raft.Log
			if late.Disk.GetLog(i, &e) != nil {
				t.Fatalf("the log spans %d to %d, but lacks entry %d", first, last, i)
			}
		}
	}, grouptest.WithConfig(func(c *raftgroup.Config) {
		c.SnapshotEntries, c.TrailingLogs = 100, 10
		c.BootstrapServers = c.BootstrapServers[:3]
		if c.Server == "s4" {
			c.BootstrapServers = nil
		}
	}))
}

// An idle group is cheap: followers get heartbeats, but not the same commit index over and over.
func TestIdle_SendsFewMessages(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.MustPropose(grouptest.Join("m1"))
		c.Agree()
		time.Sleep(time.Second)
		for _, n := range c.Others(l) {
			const seconds, limit = 10, 16
			before := c.Rules.SentTo(n.Name)
			time.Sleep(seconds * time.Second)
			if sent := c.Rules.SentTo(n.Name) - before; sent > seconds*limit {
				t.Errorf("%s was sent %d messages a second, want %d at most", n.Name, sent/seconds, limit)
			}
		}
	})
}

// All servers soon learn the commit index even if no entry follows, including a server that has
// restarted.
func TestIdle_FollowersLearnCommitIndex(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		soon := func(n *grouptest.Node, index uint64, limit time.Duration) {
			t.Helper()
			begin := time.Now()
			c.Await(n, index)
			if d := time.Since(begin); d > limit {
				t.Errorf("%s learned the commit index after %v, want at most %v", n.Name, d, limit)
			}
		}
		for range 20 {
			time.Sleep(333 * time.Millisecond)
			begin := time.Now()
			r := l.MustPropose(grouptest.Place("a"))
			if took := time.Since(begin); took >= c.Timing.Commit {
				t.Errorf("a commit on an idle leader took %v, want no wait for a timer", took)
			}
			for _, n := range c.Others(l) {
				soon(n, r.Index, 2*c.Timing.Commit)
			}
		}
		index := l.Group.View().Index
		for _, n := range c.Others(l) {
			n.Kill()
			n.Start()
			soon(n, index, c.Timing.Election)
		}
	})
}
