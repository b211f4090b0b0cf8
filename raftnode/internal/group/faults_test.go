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
	"github.com/berth/berth/raftnode/internal/rafttransport"
	"github.com/berth/berth/raftnode/internal/storage"
)

// These tests reproduce the known defects of hashicorp/raft and check that berth's wrappers are
// immune. Where it is cheap, they also run against the unmodified library, to show that the test
// can fail.

// deposeQuietly lets another server become the leader while old can learn of it only from
// heartbeats: its own appends are blocked, and only the new leader's heartbeats reach it.
func deposeQuietly(r *rules, old string, to string) {
	r.add(&rule{from: old, kinds: []group.Message{rafttransport.Append}})
	r.add(&rule{from: to, to: old, kinds: []group.Message{rafttransport.Vote, rafttransport.PreVote, rafttransport.Append}})
}

// hashicorp/raft#695: if a heartbeat of a newer term is handled concurrently with a leader's write,
// that entry gets the newer term. Two logs then hold different entries at the same index and term,
// and the replicas diverge permanently.
func TestFault695_HeartbeatFastPath(t *testing.T) {
	differ := false
	for range 10 { // the old leader's lease check may come first
		if differ = differ || stockDiffers695(t); differ {
			break
		}
	}
	if !differ {
		t.Error("the library's replicas never differ: the reproduction is not one")
	}
	for range 10 {
		bubble(t, 3, deposedByAHeartbeat)
	}
}

// deposedByAHeartbeat makes a leader learn from a heartbeat that it was deposed, and write before
// it learns anything else.
func deposedByAHeartbeat(t *testing.T, c *cluster) {
	old := c.leader(nil)
	old.mustPropose(join("m1"))
	time.Sleep(100 * time.Millisecond)
	next, third := c.others(old)[0], c.others(old)[1]
	deposeQuietly(&c.rules, old.name, next.name)
	hold := c.rules.add(&rule{from: next.name, to: old.name, kinds: []group.Message{rafttransport.Heartbeat}})
	if err := third.group.TimeoutNow(next.name); err != nil {
		t.Fatal(err)
	}
	for next.group.Tenure() == nil {
		time.Sleep(time.Millisecond)
	}
	synctest.Wait()
	c.rules.remove(hold)
	for {
		_, was := old.group.Leader()
		if _, is := next.group.Leader(); is == was {
			break
		}
		time.Sleep(time.Millisecond)
	}
	done := make(chan error)
	go func() {
		_, err := old.propose(place("BOGUS"))
		done <- err
	}()
	synctest.Wait()
	c.rules.clear()
	if err := <-done; err == nil {
		t.Error("a deposed leader's command was done")
	}
	time.Sleep(5 * time.Second)
	next.mustPropose(place("last"))
	if e, _ := c.agree().Lookup(placement.Identity{Kind: "cart", Key: "BOGUS"}); e.Phase != placement.Absent {
		t.Errorf("a refused command left %+v", e)
	}
	// The state machine rejects entries written in the wrong term, so compare the logs, not the
	// states.
	c.sameLogs()
}

// sameLogs compares the entries that the servers have in common. Entries with the same index and
// term must be equal.
func (c *cluster) sameLogs() {
	c.t.Helper()
	for _, n := range c.nodes[1:] {
		last, _ := n.disk.LastIndex()
		for i := uint64(1); i <= last; i++ {
			var a, b raft.Log
			if c.nodes[0].disk.GetLog(i, &a) != nil || n.disk.GetLog(i, &b) != nil {
				continue
			}
			if a.Term == b.Term && (a.Type != b.Type || !bytes.Equal(a.Data, b.Data)) {
				c.t.Errorf("entry %d of term %d: %s has %v %q, %s has %v %q", i, a.Term, c.nodes[0].name, a.Type, a.Data, n.name, b.Type, b.Data)
			}
		}
	}
}

// Heartbeats are handled on Raft's main goroutine, so none gets a response while it waits for the
// disk.
func TestFault695_HeartbeatsWaitForTheDisk(t *testing.T) {
	var to atomic.Pointer[string]
	var answers atomic.Int64
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		l.mustPropose(join("m1"))
		busy := c.others(l)[0]
		c.await(busy, l.group.View().Index)
		busy.disk.Stall(true)
		l.mustPropose(place("1")) // committed by the other follower
		synctest.Wait()
		to.Store(&busy.name)
		time.Sleep(c.timing.Election * 9 / 10)
		if n := answers.Load(); n != 0 {
			t.Errorf("%d heartbeats were answered beside Raft's goroutine", n)
		}
		busy.disk.Stall(false)
		time.Sleep(c.timing.Election * 9 / 10)
		if answers.Load() == 0 {
			t.Error("no heartbeat is answered when the disk has written: nothing is shown")
		}
		c.agree()
	}, withConfig(func(c *group.Config) {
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
		s := newStock(t, func(c *raft.Config) { c.LeaderLeaseTimeout = time.Second })
		defer s.close()
		old := s.leader(nil)
		if err := old.raft.Apply([]byte("first"), 0).Error(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(300 * time.Millisecond)
		next := s.others(old)[0]
		deposeQuietly(&s.rules, old.name, next.name)
		// Start the election immediately, before the old leader's lease expires.
		hold := s.rules.add(&rule{from: next.name, to: old.name, kinds: []group.Message{rafttransport.Heartbeat}})
		third := s.others(old, next)[0]
		if err := third.trans.TimeoutNow(raft.ServerID(next.name), raft.ServerAddress(next.name+":1"), &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: 3, ID: []byte(third.name), Addr: []byte(third.name + ":1")}}, &raft.TimeoutNowResponse{}); err != nil {
			t.Fatal(err)
		}
		for next.raft.State() != raft.Leader {
			time.Sleep(time.Millisecond)
		}
		synctest.Wait()
		s.rules.remove(hold)
		for old.raft.CurrentTerm() != next.raft.CurrentTerm() {
			time.Sleep(time.Millisecond)
		}
		// The heartbeat has changed the term; the old leader's loop still waits for work.
		bogus := old.raft.Apply([]byte("BOGUS"), 0)
		s.rules.clear()
		time.Sleep(5 * time.Second)
		_ = bogus.Error()
		if err := next.raft.Apply([]byte("last"), 0).Error(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		differ = !slices.Equal(old.fsm.list(), next.fsm.list())
	})
	return differ
}

// hashicorp/raft#612: with pipelining, one rejected append permanently blocks replication to that
// follower, and Shutdown with it.
func TestFault612_RefusedAppend(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		l.mustPropose(join("m1"))
		hurt := c.others(l)[0]
		// The hang is intermittent, so also check directly that Raft gets no pipeline.
		if err := l.group.Pipeline(hurt.name); !errors.Is(err, raft.ErrPipelineReplicationNotSupported) {
			t.Fatalf("asked for a pipeline, the transport says %v", err)
		}
		for round := range 5 {
			done := make(chan struct{})
			go func() {
				defer close(done)
				for i := range 100 {
					l.mustPropose(place(fmt.Sprintf("%d-%d", round, i)))
				}
			}()
			// A disk error would normally stop the server. Here it keeps running, so that
			// replication to it can be observed.
			hurt.disk.Fail(1)
			<-done
			c.agree()
		}
		if stopped, _ := hurt.stops(); len(stopped) != 1 {
			t.Errorf("the disk's errors were reported %d times, want once", len(stopped))
		}
	})
}

// hashicorp/raft#696: after two leadership transfers to an unresponsive server, the leader rejects
// every write, even after a new election.
func TestFault696_TransferToAStuckServer(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	synctest.Test(t, func(t *testing.T) {
		s := newStock(t, func(*raft.Config) {})
		l := s.leader(nil)
		stuck := s.others(l)[0]
		s.rules.add(&rule{from: l.name, to: stuck.name, kinds: []group.Message{rafttransport.Append}})
		_ = l.raft.Apply([]byte("x"), 0).Error()
		for range 2 {
			_ = l.raft.LeadershipTransferToServer(raft.ServerID(stuck.name), raft.ServerAddress(stuck.name+":1")).Error()
			time.Sleep(5 * time.Second)
		}
		err := l.raft.Apply([]byte("y"), 0).Error()
		if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			t.Errorf("ten seconds after the second transfer the library says %v: the reproduction is not one", err)
		}
		s.rules.clear()
		time.Sleep(30 * time.Second)
		s.close()
	})

	asked := &asked{n: map[[2]string]int{}}
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		l.mustPropose(join("m1"))
		stuck := c.others(l)[0]
		c.rules.add(&rule{from: l.name, to: stuck.name, kinds: []group.Message{rafttransport.Append}})
		l.mustPropose(place("0")) // never reaches the stuck server
		for range 3 {
			err := l.group.Transfer(context.Background(), stuck.name, stuck.progress)
			if err == nil || !strings.Contains(err.Error(), "not ready to lead") {
				t.Errorf("transfer to a stuck server: %v", err)
			}
		}
		if r, err := l.propose(place("1")); err != nil || r.Verdict != placement.Done {
			t.Errorf("after the refused transfers: %v, %v", r.Verdict, err)
		}
		// A server that has caught up but never gets TimeoutNow is tried once per term.
		deaf := c.others(l)[1]
		c.rules.add(&rule{to: deaf.name, kinds: []group.Message{rafttransport.TimeoutNow}, drop: true})
		term := l.group.Tenure().Term
		for i := range 3 {
			err := l.group.Transfer(context.Background(), deaf.name, deaf.progress)
			if err == nil || strings.Contains(err.Error(), "already attempted in this term") != (i > 0) {
				t.Errorf("transfer %d to a deaf server: %v", i, err)
			}
		}
		if now := l.group.Tenure(); now == nil || now.Term != term || asked.of(l, deaf) != 1 {
			t.Errorf("in the tenure %+v the deaf server was asked %d times to lead, want once in the term %d", now, asked.of(l, deaf), term)
		}
		// Another server can still be tried, and the same one in a later term. This time the
		// request is lost without an error.
		c.rules.clear()
		c.agree()
		if err := l.group.Transfer(context.Background(), stuck.name, stuck.progress); err != nil {
			t.Fatal(err)
		}
		c.leader(l).mustPropose(place("2"))
		if err := stuck.group.Transfer(context.Background(), l.name, l.progress); err != nil {
			t.Fatal(err)
		}
		c.leader(stuck)
		c.rules.add(&rule{to: deaf.name, kinds: []group.Message{rafttransport.TimeoutNow}})
		for i := range 3 {
			ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
			if err := l.group.Transfer(ctx, deaf.name, deaf.progress); err == nil {
				t.Errorf("transfer %d to a deaf server succeeded", i)
			}
			cancel()
		}
		if n := asked.of(l, deaf); n != 2 {
			t.Errorf("in two terms the deaf server was asked %d times to lead", n)
		}
		c.rules.clear()
		time.Sleep(10 * time.Second)
		c.leader(nil).mustPropose(place("3"))
		c.agree()
	}, withConfig(asked.change))
}

// asked counts the TimeoutNow requests between servers.
type asked struct {
	mu sync.Mutex
	n  map[[2]string]int
}

func (a *asked) change(c *group.Config) {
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

func (a *asked) of(from, to *node) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.n[[2]string{from.name, to.name}]
}

// hashicorp/raft#697: if a follower's log has uncommitted entries at or beyond the index of a
// snapshot that it installs, it rejects every append and is sent the snapshot again forever.
func TestFault697_SnapshotOverALongerLog(t *testing.T) {
	for _, beyond := range []uint64{15, 0} {
		t.Run(fmt.Sprint(beyond), func(t *testing.T) { snapshotOverALongerLog(t, beyond) })
	}
}

func snapshotOverALongerLog(t *testing.T, beyond uint64) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		old := c.leader(nil)
		old.mustPropose(join("m1"))
		c.agree()
		c.isolate(old, true)
		// Add entries that cannot commit. The batcher has at most two in flight, so bypass it.
		for range 40 {
			old.group.ApplyRaw([]byte{})
		}
		time.Sleep(3 * time.Second)
		next := c.leader(old)
		last, _ := old.disk.LastIndex()
		for next.group.View().Index < last-beyond {
			next.mustPropose(place(fmt.Sprint(next.group.View().Index)))
		}
		// The new leader's first append to the old one is pending and carries the conflicting
		// entries, which would repair its log. So switch to a third leader whose log starts after
		// them, and stop the second before the old one returns.
		third := c.others(old, next)[0]
		c.await(third, next.group.View().Index)
		for _, n := range []*node{next, third} {
			if err := n.group.TakeSnapshot(); err != nil {
				t.Fatal(err)
			}
		}
		if err := next.group.Transfer(context.Background(), third.name, third.progress); err != nil {
			t.Fatal(err)
		}
		c.leader(old)
		first := next
		next = third
		if begins, _ := next.disk.FirstIndex(); begins == 0 || begins > last {
			t.Fatalf("the old log reaches %d, the new one begins at %d: no conflict", last, begins)
		}
		first.kill()
		// so that an endless loop advances virtual time
		c.net.Delay(hostOf(c.address[next.name]), hostOf(c.address[old.name]), time.Millisecond)
		c.isolate(old, false)
		for range 2000 {
			if _, reopen := old.stops(); len(reopen) > 0 {
				break
			}
			time.Sleep(time.Millisecond)
		}
		if _, reopen := old.stops(); len(reopen) == 0 {
			t.Fatal("the group was not asked to open again")
		}
		old.kill()
		old.start()
		first.start()
		begin := time.Now()
		c.agree()
		if took := time.Since(begin); took > 5*time.Second {
			t.Errorf("healed %v after it was opened again", took)
		}
		if n := c.rules.snapshots.Load(); n > 20 {
			t.Errorf("%d snapshots were sent", n)
		}
	}, withConfig(func(c *group.Config) { c.TrailingLogs = 1 }))
}

// A follower treats its log as committed up to the leader's commit index, including entries of an
// earlier leader that lie beyond the request. It suffices that a new leader builds a request
// without entries and sends it after its first entries have committed.
func TestFaultCommitBehindTheMessage(t *testing.T) {
	for range 5 { // Raft randomizes when it sends
		bubble(t, 3, commitBehindTheMessage)
	}
}

func commitBehindTheMessage(t *testing.T, c *cluster) {
	old := c.leader(nil)
	old.mustPropose(join("m1"))
	c.agree()
	// The old leader's last entry reaches no server, and it learns of the next leader only from
	// heartbeats.
	c.rules.add(&rule{from: old.name, drop: true})
	c.rules.add(&rule{to: old.name, kinds: []group.Message{rafttransport.Vote, rafttransport.PreVote, rafttransport.Append}, drop: true})
	done := make(chan error)
	go func() {
		_, err := old.propose(place("BOGUS"))
		done <- err
	}()
	for _, n := range c.others(old) {
		n.disk.Slow(200 * time.Millisecond)
	}
	leads := func(n *node) bool {
		name, _ := n.group.Leader()
		return name == n.name
	}
	for !slices.ContainsFunc(c.others(old), leads) {
		time.Sleep(time.Millisecond)
	}
	time.Sleep(time.Millisecond)
	for _, n := range c.others(old) {
		n.disk.Slow(0) // except for the term's first entry, which is being written
	}
	time.Sleep(190 * time.Millisecond)
	c.rules.clear()
	if err := <-done; err == nil {
		t.Error("a deposed leader's command was done")
	}
	time.Sleep(time.Second)
	c.leader(nil).mustPropose(place("last"))
	if e, _ := c.agree().Lookup(placement.Identity{Kind: "cart", Key: "BOGUS"}); e.Phase != placement.Absent {
		t.Errorf("a command that was not committed left %+v", e)
	}
}

// slowReads is a log that blocks a reader after it has read a given entry.
type slowReads struct {
	raft.LogStore
	index atomic.Uint64 // zero blocks no reader
	goOn  chan struct{}
}

func (s *slowReads) GetLog(index uint64, l *raft.Log) error {
	err := s.LogStore.GetLog(index, l)
	if index == s.index.Load() {
		<-s.goOn
	}
	return err
}

// A leader that is deposed while it builds a request may include the next leader's entries after
// its own. A follower that does not know the next leader yet accepts them, and later leaders find
// that the end of its log matches theirs.
func TestFaultMessageOfTwoLeaders(t *testing.T) {
	logs := map[string]*slowReads{}
	bubble(t, 5, func(t *testing.T, c *cluster) {
		old := c.leader(nil)
		old.mustPropose(join("m1"))
		c.agree()
		log, stale := logs[old.name], c.others(old)[0]
		c.rules.add(&rule{from: stale.name, drop: true})
		for _, n := range c.others(old, stale) {
			c.rules.add(&rule{from: old.name, to: n.name, drop: true})
			c.rules.add(&rule{from: n.name, to: stale.name, drop: true})
		}
		go func() { _, _ = old.propose(place("BOGUS")) }() // reaches one server
		time.Sleep(200 * time.Millisecond)
		last, _ := stale.disk.LastIndex()
		if err := old.group.TakeSnapshot(); err != nil { // from now on, entries are read from the log store
			t.Fatal(err)
		}
		log.index.Store(last)
		time.Sleep(30 * time.Millisecond)
		go func() { _, _ = old.propose(join("bogus")) }() // urgent, so it does not wait for the first
		synctest.Wait()
		log.goOn <- struct{}{} // the next request must include this entry too
		time.Sleep(30 * time.Millisecond)
		log.index.Store(0)
		next := c.leader(old)
		for name := ""; name != next.name; name, _ = old.group.Leader() {
			time.Sleep(time.Millisecond)
		}
		time.Sleep(100 * time.Millisecond)
		close(log.goOn)
		third := c.others(old, stale, next)[0]
		if err := next.group.Transfer(t.Context(), third.name, third.progress); err != nil {
			t.Fatal(err)
		}
		c.leader(next)
		time.Sleep(time.Second)
		c.rules.clear()
		third.mustPropose(place("last"))
		c.agree()
	}, withConfig(func(c *group.Config) {
		c.TrailingLogs = 1
		s := &slowReads{LogStore: c.Stores.Log, goOn: make(chan struct{})}
		logs[c.Server] = s
		c.Stores.Log = storage.NewLog(s, c.Stores.Log.Close, "memory", storage.NewGuard(time.Minute, func(err error) { t.Error(err) }))
	}))
}

// VerifyLeader counts responses to requests that were sent before it was called. So it can verify a
// deposed leader after another has acknowledged newer writes. A pulse cannot.
func TestFaultStaleVerifyLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		verified := false
		for range 20 {
			s := newStock(t, func(c *raft.Config) { c.LeaderLeaseTimeout = time.Second })
			old := s.leader(nil)
			time.Sleep(time.Second)
			// Delay the responses to the old leader's requests, and then drop its later requests.
			late := s.rules.add(&rule{from: old.name, kinds: []group.Message{rafttransport.Append, rafttransport.Heartbeat}, answers: true})
			time.Sleep(300 * time.Millisecond)
			s.rules.add(&rule{from: old.name, kinds: []group.Message{rafttransport.Append, rafttransport.Heartbeat}, drop: true})
			next := s.others(old)[0]
			s.rules.add(&rule{to: old.name, kinds: []group.Message{rafttransport.Vote, rafttransport.PreVote, rafttransport.Append, rafttransport.Heartbeat}})
			third := s.others(old, next)[0]
			_ = third.trans.TimeoutNow(raft.ServerID(next.name), raft.ServerAddress(next.name+":1"), &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: 3, ID: []byte(third.name), Addr: []byte(third.name + ":1")}}, &raft.TimeoutNowResponse{})
			for next.raft.State() != raft.Leader {
				time.Sleep(time.Millisecond)
			}
			if err := next.raft.Apply([]byte("newer"), 0).Error(); err != nil {
				t.Fatal(err)
			}
			if old.raft.State() == raft.Leader {
				f := old.raft.VerifyLeader()
				go func() {
					time.Sleep(5 * time.Millisecond)
					s.rules.remove(late)
				}()
				if f.Error() == nil && len(old.fsm.list()) == 0 {
					verified = true
				}
			}
			s.close()
			if verified {
				return
			}
		}
		t.Error("the library never verified a deposed leader: the reproduction is not one")
	})

	bubble(t, 3, func(t *testing.T, c *cluster) {
		old := c.leader(nil)
		old.mustPropose(join("m1"))
		time.Sleep(time.Second)
		late := c.rules.add(&rule{from: old.name, kinds: []group.Message{rafttransport.Append, rafttransport.Heartbeat}, answers: true})
		time.Sleep(100 * time.Millisecond)
		c.rules.add(&rule{from: old.name, kinds: []group.Message{rafttransport.Append, rafttransport.Heartbeat}, drop: true})
		next, third := c.others(old)[0], c.others(old)[1]
		c.rules.add(&rule{to: old.name, kinds: []group.Message{rafttransport.Vote, rafttransport.PreVote, rafttransport.Append, rafttransport.Heartbeat}})
		if err := third.group.TimeoutNow(next.name); err != nil {
			t.Fatal(err)
		}
		for next.group.Tenure() == nil {
			time.Sleep(time.Millisecond)
		}
		next.mustPropose(place("newer"))
		if old.group.Tenure() == nil {
			t.Fatal("the old leader knows already: nothing is shown")
		}
		go func() {
			time.Sleep(5 * time.Millisecond)
			c.rules.remove(late)
		}()
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if p, err := old.group.CheckLeadership(ctx, 0); err == nil {
			t.Errorf("a deposed leader got the pulse %+v", p)
		}
	})
}

// Figure 8 of the Raft paper: a new leader must not commit an entry of an earlier term just because
// a majority has it, since another leader could still replace it. It commits with the first entry
// of the new leader's own term.
func TestRaft_EntryOfAFormerTerm_IsNotCommittedByItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStock(t, func(c *raft.Config) { c.MaxAppendEntries = 1 })
		defer s.close()
		old := s.leader(nil)
		next, third := s.others(old)[0], s.others(old)[1]
		time.Sleep(time.Second)
		// The entry reaches one follower, but the leader gets no acknowledgment.
		s.rules.add(&rule{from: old.name, to: third.name, kinds: []group.Message{rafttransport.Append}, drop: true})
		s.rules.add(&rule{from: old.name, to: next.name, kinds: []group.Message{rafttransport.Append}, answers: true, drop: true})
		begun, _ := next.log.LastIndex()
		_ = old.raft.Apply([]byte("former"), 0)
		time.Sleep(100 * time.Millisecond)
		if last, _ := next.log.LastIndex(); last != begun+1 {
			t.Fatalf("the log of %s ends at %d, want %d", next.name, last, begun+1)
		}
		s.rules.clear()
		s.rules.add(&rule{from: old.name, drop: true})
		s.rules.add(&rule{to: old.name, drop: true})
		s.net.Delay(third.name, next.name, 10*time.Millisecond)
		if got := s.leader(old); got != next {
			t.Fatalf("%s leads, whose log is shorter", got.name)
		}
		// The third server gets the earlier term's entry, but not yet the entries after it.
		for last := uint64(0); last != begun+1; last, _ = third.log.LastIndex() {
			time.Sleep(time.Millisecond)
		}
		rest := s.rules.add(&rule{from: next.name, to: third.name, kinds: []group.Message{rafttransport.Append}})
		time.Sleep(200 * time.Millisecond)
		if last, _ := third.log.LastIndex(); last != begun+1 || next.raft.State() != raft.Leader {
			t.Fatalf("%s is %v, and the log of %s ends at %d", next.name, next.raft.State(), third.name, last)
		}
		if got := next.raft.CommitIndex(); got > begun {
			t.Errorf("%d is committed, before a majority has an entry of the leader's own term", got)
		}
		s.rules.remove(rest)
		time.Sleep(time.Second)
		if got := next.fsm.list(); next.raft.CommitIndex() <= begun+1 || len(got) != 1 {
			t.Errorf("%d is committed and %v carried out, when a majority has one", next.raft.CommitIndex(), got)
		}
	})
}
