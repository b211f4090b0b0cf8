package group_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/raftnode/internal/grouptest"
	"github.com/berth/berth/raftnode/internal/rafttransport"
	"github.com/berth/berth/raftnode/internal/storage"
)

// These tests reproduce the known defects of hashicorp/raft and check that berth's wrappers are
// immune. Where it is cheap, they also run against the unmodified library, to show that the test
// can fail.

// deposeQuietly lets another server become the leader while old can learn of it only from
// heartbeats: its own appends are blocked, and only the new leader's heartbeats reach it.
func deposeQuietly(r *grouptest.Rules, old string, to string) {
	r.Add(&grouptest.Rule{From: old, Kinds: []group.Message{rafttransport.Append}})
	r.Add(&grouptest.Rule{From: to, To: old, Kinds: []group.Message{rafttransport.Vote, rafttransport.PreVote, rafttransport.Append}})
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
	hold := c.Rules.Add(&grouptest.Rule{From: next.Name, To: old.Name, Kinds: []group.Message{rafttransport.Heartbeat}})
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

// Heartbeats are handled on Raft's main goroutine, so none gets a response while it waits for the
// disk.
func TestFault695_NoHeartbeatFastPath(t *testing.T) {
	var to atomic.Pointer[string]
	var answers atomic.Int64
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.MustPropose(grouptest.Join("m1"))
		busy := c.Others(l)[0]
		c.Await(busy, l.Group.View().Index)
		busy.Disk.Stall(true)
		l.MustPropose(grouptest.Place("1")) // committed by the other follower
		synctest.Wait()
		to.Store(&busy.Name)
		time.Sleep(c.Timing.Election * 9 / 10)
		if n := answers.Load(); n != 0 {
			t.Errorf("got %d heartbeat responses while Raft's goroutine was blocked, want 0", n)
		}
		busy.Disk.Stall(false)
		time.Sleep(c.Timing.Election * 9 / 10)
		if answers.Load() == 0 {
			t.Error("got no heartbeat response after the disk resumed, want some")
		}
		c.Agree()
	}, grouptest.WithConfig(func(c *group.Config) {
		inner := c.Intercept
		c.Intercept = func(name string, m group.Message, answered bool) error {
			if busy := to.Load(); busy != nil && name == *busy && m == rafttransport.Heartbeat && answered {
				answers.Add(1)
			}
			return inner(name, m, answered)
		}
	}))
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
		hold := s.Rules.Add(&grouptest.Rule{From: next.Name, To: old.Name, Kinds: []group.Message{rafttransport.Heartbeat}})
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

// hashicorp/raft#696: after two leadership transfers to an unresponsive server, the leader rejects
// every write, even after a new election.
func TestFault696_TransferToStuckServer(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	synctest.Test(t, func(t *testing.T) {
		s := grouptest.NewStock(t, func(*raft.Config) {})
		l := s.Leader(nil)
		stuck := s.Others(l)[0]
		s.Rules.Add(&grouptest.Rule{From: l.Name, To: stuck.Name, Kinds: []group.Message{rafttransport.Append}})
		_ = l.Raft.Apply([]byte("x"), 0).Error()
		for range 2 {
			_ = l.Raft.LeadershipTransferToServer(raft.ServerID(stuck.Name), raft.ServerAddress(stuck.Name+":1")).Error()
			time.Sleep(5 * time.Second)
		}
		err := l.Raft.Apply([]byte("y"), 0).Error()
		if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			t.Errorf("unmodified hashicorp/raft after two transfers: got %v, want ErrLeadershipTransferInProgress", err)
		}
		s.Rules.Clear()
		time.Sleep(30 * time.Second)
		s.Close()
	})

	timeoutNows := &timeoutNowCounter{n: map[[2]string]int{}}
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.MustPropose(grouptest.Join("m1"))
		stuck := c.Others(l)[0]
		c.Rules.Add(&grouptest.Rule{From: l.Name, To: stuck.Name, Kinds: []group.Message{rafttransport.Append}})
		l.MustPropose(grouptest.Place("0")) // never reaches the stuck server
		for range 3 {
			err := l.Group.Transfer(context.Background(), stuck.Name, stuck.Progress)
			if err == nil || !strings.Contains(err.Error(), "not ready to lead") {
				t.Errorf("transfer to a stuck server: got %v, want \"not ready to lead\"", err)
			}
		}
		if r, err := l.Propose(grouptest.Place("1")); err != nil || r.Verdict != placement.Done {
			t.Errorf("Propose after the rejected transfers = %v, %v; want Done", r.Verdict, err)
		}
		// A server that has caught up but never gets TimeoutNow is tried once per term.
		unreachable := c.Others(l)[1]
		c.Rules.Add(&grouptest.Rule{To: unreachable.Name, Kinds: []group.Message{rafttransport.TimeoutNow}, Drop: true})
		term := l.Group.Tenure().Term
		for i := range 3 {
			err := l.Group.Transfer(context.Background(), unreachable.Name, unreachable.Progress)
			if err == nil || strings.Contains(err.Error(), "already attempted in this term") != (i > 0) {
				t.Errorf("transfer %d to an unreachable server: got %v, want an error, and \"already attempted\" after the first", i, err)
			}
		}
		if now := l.Group.Tenure(); now == nil || now.Term != term || timeoutNows.of(l, unreachable) != 1 {
			t.Errorf("got tenure %+v and %d TimeoutNow requests, want term %d and 1", now, timeoutNows.of(l, unreachable), term)
		}
		// Another server can still be tried, and the same one in a later term. This time the
		// request is lost without an error.
		c.Rules.Clear()
		c.Agree()
		if err := l.Group.Transfer(context.Background(), stuck.Name, stuck.Progress); err != nil {
			t.Fatal(err)
		}
		c.Leader(l).MustPropose(grouptest.Place("2"))
		if err := stuck.Group.Transfer(context.Background(), l.Name, l.Progress); err != nil {
			t.Fatal(err)
		}
		c.Leader(stuck)
		c.Rules.Add(&grouptest.Rule{To: unreachable.Name, Kinds: []group.Message{rafttransport.TimeoutNow}})
		for i := range 3 {
			ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
			if err := l.Group.Transfer(ctx, unreachable.Name, unreachable.Progress); err == nil {
				t.Errorf("transfer %d to an unreachable server succeeded, want an error", i)
			}
			cancel()
		}
		if n := timeoutNows.of(l, unreachable); n != 2 {
			t.Errorf("got %d TimeoutNow requests in two terms, want 2", n)
		}
		c.Rules.Clear()
		time.Sleep(10 * time.Second)
		c.Leader(nil).MustPropose(grouptest.Place("3"))
		c.Agree()
	}, grouptest.WithConfig(timeoutNows.change))
}

// timeoutNowCounter counts the TimeoutNow requests between servers.
type timeoutNowCounter struct {
	mu sync.Mutex
	n  map[[2]string]int
}

func (a *timeoutNowCounter) change(c *group.Config) {
	from, inner := c.Server, c.Intercept
	c.Intercept = func(to string, m group.Message, answered bool) error {
		if m == rafttransport.TimeoutNow && !answered {
			a.mu.Lock()
			a.n[[2]string{from, to}]++
			a.mu.Unlock()
		}
		return inner(to, m, answered)
	}
}

func (a *timeoutNowCounter) of(from, to *grouptest.Node) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.n[[2]string{from.Name, to.Name}]
}

// hashicorp/raft#697: if a follower's log has uncommitted entries at or beyond the index of a
// snapshot that it installs, it rejects every append and is sent the snapshot again forever.
func TestFault697_SnapshotOverLongerLog(t *testing.T) {
	for _, beyond := range []uint64{15, 0} {
		t.Run(fmt.Sprint(beyond), func(t *testing.T) { snapshotOverLongerLog(t, beyond) })
	}
}

func snapshotOverLongerLog(t *testing.T, beyond uint64) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		old := c.Leader(nil)
		old.MustPropose(grouptest.Join("m1"))
		c.Agree()
		c.Isolate(old, true)
		// Add entries that cannot commit. The batcher has at most two in flight, so bypass it.
		for range 40 {
			old.Group.ApplyRaw([]byte{})
		}
		time.Sleep(3 * time.Second)
		next := c.Leader(old)
		last, _ := old.Disk.LastIndex()
		for next.Group.View().Index < last-beyond {
			next.MustPropose(grouptest.Place(fmt.Sprint(next.Group.View().Index)))
		}
		// The new leader's first append to the old one is pending and carries the conflicting
		// entries, which would repair its log. So switch to a third leader whose log starts after
		// them, and stop the second before the old one returns.
		third := c.Others(old, next)[0]
		c.Await(third, next.Group.View().Index)
		for _, n := range []*grouptest.Node{next, third} {
			if err := n.Group.TakeSnapshot(); err != nil {
				t.Fatal(err)
			}
		}
		if err := next.Group.Transfer(context.Background(), third.Name, third.Progress); err != nil {
			t.Fatal(err)
		}
		c.Leader(old)
		first := next
		next = third
		if begins, _ := next.Disk.FirstIndex(); begins == 0 || begins > last {
			t.Fatalf("the old log ends at %d and the new one starts at %d, want them to overlap", last, begins)
		}
		first.Kill()
		// so that an endless loop advances virtual time
		c.Net.Delay(grouptest.HostOf(c.Address[next.Name]), grouptest.HostOf(c.Address[old.Name]), time.Millisecond)
		c.Isolate(old, false)
		for range 2000 {
			if _, reopen := old.Stops(); len(reopen) > 0 {
				break
			}
			time.Sleep(time.Millisecond)
		}
		if _, reopen := old.Stops(); len(reopen) == 0 {
			t.Fatal("the group did not call Reopen")
		}
		old.Kill()
		old.Start()
		first.Start()
		begin := time.Now()
		c.Agree()
		if took := time.Since(begin); took > 5*time.Second {
			t.Errorf("caught up %v after reopening, want at most 5s", took)
		}
		if n := c.Rules.Snapshots.Load(); n > 20 {
			t.Errorf("%d snapshots were sent, want at most 20", n)
		}
	}, grouptest.WithConfig(func(c *group.Config) { c.TrailingLogs = 1 }))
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
	c.Rules.Add(&grouptest.Rule{To: old.Name, Kinds: []group.Message{rafttransport.Vote, rafttransport.PreVote, rafttransport.Append}, Drop: true})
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
	}, grouptest.WithConfig(func(c *group.Config) {
		c.TrailingLogs = 1
		s := &slowReads{LogStore: c.Stores.Log, resume: make(chan struct{})}
		logs[c.Server] = s
		c.Stores.Log = storage.NewLog(s, c.Stores.Log.Close, "memory", storage.NewGuard(time.Minute, func(err error) { t.Error(err) }))
	}))
}

// VerifyLeader counts responses to requests that were sent before it was called. So it can verify a
// deposed leader after another has acknowledged newer writes. The group's
// leadership check cannot.
func TestFault_StaleVerifyLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		verified := false
		for range 20 {
			s := grouptest.NewStock(t, func(c *raft.Config) { c.LeaderLeaseTimeout = time.Second })
			old := s.Leader(nil)
			time.Sleep(time.Second)
			// Delay the responses to the old leader's requests, and then drop its later requests.
			late := s.Rules.Add(&grouptest.Rule{From: old.Name, Kinds: []group.Message{rafttransport.Append, rafttransport.Heartbeat}, Answers: true})
			time.Sleep(300 * time.Millisecond)
			s.Rules.Add(&grouptest.Rule{From: old.Name, Kinds: []group.Message{rafttransport.Append, rafttransport.Heartbeat}, Drop: true})
			next := s.Others(old)[0]
			s.Rules.Add(&grouptest.Rule{To: old.Name, Kinds: []group.Message{rafttransport.Vote, rafttransport.PreVote, rafttransport.Append, rafttransport.Heartbeat}})
			third := s.Others(old, next)[0]
			_ = third.TimeoutNow(next.Name)
			for next.Raft.State() != raft.Leader {
				time.Sleep(time.Millisecond)
			}
			if err := next.Raft.Apply([]byte("newer"), 0).Error(); err != nil {
				t.Fatal(err)
			}
			if old.Raft.State() == raft.Leader {
				f := old.Raft.VerifyLeader()
				go func() {
					time.Sleep(5 * time.Millisecond)
					s.Rules.Remove(late)
				}()
				if f.Error() == nil && len(old.FSM.Applied()) == 0 {
					verified = true
				}
			}
			s.Close()
			if verified {
				return
			}
		}
		t.Error("unmodified hashicorp/raft never verified a deposed leader, so the test does not reproduce the defect")
	})

	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		old := c.Leader(nil)
		old.MustPropose(grouptest.Join("m1"))
		time.Sleep(time.Second)
		late := c.Rules.Add(&grouptest.Rule{From: old.Name, Kinds: []group.Message{rafttransport.Append, rafttransport.Heartbeat}, Answers: true})
		time.Sleep(100 * time.Millisecond)
		c.Rules.Add(&grouptest.Rule{From: old.Name, Kinds: []group.Message{rafttransport.Append, rafttransport.Heartbeat}, Drop: true})
		next, third := c.Others(old)[0], c.Others(old)[1]
		c.Rules.Add(&grouptest.Rule{To: old.Name, Kinds: []group.Message{rafttransport.Vote, rafttransport.PreVote, rafttransport.Append, rafttransport.Heartbeat}})
		if err := third.TimeoutNow(next.Name); err != nil {
			t.Fatal(err)
		}
		for next.Group.Tenure() == nil {
			time.Sleep(time.Millisecond)
		}
		next.MustPropose(grouptest.Place("newer"))
		if old.Group.Tenure() == nil {
			t.Fatal("setup: the old leader already knows that it was deposed")
		}
		go func() {
			time.Sleep(5 * time.Millisecond)
			c.Rules.Remove(late)
		}()
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if p, err := old.Group.Pulse(ctx, 0); err == nil {
			t.Errorf("a deposed leader passed the leadership check %+v, want an error", p)
		}
	})
}

// Figure 8 of the Raft paper: a new leader must not commit an entry of an earlier term just because
// a majority has it, since another leader could still replace it. It commits with the first entry
// of the new leader's own term.
func TestRaft_CommitsOnlyOwnTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := grouptest.NewStock(t, func(c *raft.Config) { c.MaxAppendEntries = 1 })
		defer s.Close()
		old := s.Leader(nil)
		next, third := s.Others(old)[0], s.Others(old)[1]
		time.Sleep(time.Second)
		// The entry reaches one follower, but the leader gets no acknowledgment.
		s.Rules.Add(&grouptest.Rule{From: old.Name, To: third.Name, Kinds: []group.Message{rafttransport.Append}, Drop: true})
		s.Rules.Add(&grouptest.Rule{From: old.Name, To: next.Name, Kinds: []group.Message{rafttransport.Append}, Answers: true, Drop: true})
		begun, _ := next.Log.LastIndex()
		_ = old.Raft.Apply([]byte("former"), 0)
		time.Sleep(100 * time.Millisecond)
		if last, _ := next.Log.LastIndex(); last != begun+1 {
			t.Fatalf("the log of %s ends at %d, want %d", next.Name, last, begun+1)
		}
		s.Rules.Clear()
		s.Rules.Add(&grouptest.Rule{From: old.Name, Drop: true})
		s.Rules.Add(&grouptest.Rule{To: old.Name, Drop: true})
		s.Net.Delay(third.Name, next.Name, 10*time.Millisecond)
		if got := s.Leader(old); got != next {
			t.Fatalf("got leader %s, want %s, whose log is longer", got.Name, next.Name)
		}
		// The third server gets the earlier term's entry, but not yet the entries after it.
		for last := uint64(0); last != begun+1; last, _ = third.Log.LastIndex() {
			time.Sleep(time.Millisecond)
		}
		rest := s.Rules.Add(&grouptest.Rule{From: next.Name, To: third.Name, Kinds: []group.Message{rafttransport.Append}})
		time.Sleep(200 * time.Millisecond)
		if last, _ := third.Log.LastIndex(); last != begun+1 || next.Raft.State() != raft.Leader {
			t.Fatalf("%s is %v and the log of %s ends at %d, want Leader and %d", next.Name, next.Raft.State(), third.Name, last, begun+1)
		}
		if got := next.Raft.CommitIndex(); got > begun {
			t.Errorf("commit index = %d before a majority has an entry of the leader's term, want at most %d", got, begun)
		}
		s.Rules.Remove(rest)
		time.Sleep(time.Second)
		if got := next.FSM.Applied(); next.Raft.CommitIndex() <= begun+1 || len(got) != 1 {
			t.Errorf("got commit index %d and applied %v, want the earlier term's entry committed", next.Raft.CommitIndex(), got)
		}
	})
}
