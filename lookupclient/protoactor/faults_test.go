//go:build linux

package protoactor_test

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/cluster"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/fence"
)

// TestMemberFaults puts both lookups through the same faults. berth must keep one activation for
// each identity. The stock lookup must not, which shows that the probe can find overlaps.
func TestMemberFaults(t *testing.T) {
	t.Parallel()
	s := startServers(t)
	for _, lookup := range []string{onBerth, onStock} {
		t.Run(lookup, func(t *testing.T) {
			t.Parallel()
			f := startFleet(t, s, lookup)
			f.joinAndLeave()
			f.pause()
			if lookup == onBerth {
				f.kill()
			}
		})
	}
}

func (f *fleet) joinAndLeave() {
	t, l := f.t, f.startLoad(cluster.WithTimeout(3*memberTTL))
	begin := time.Now()
	f.addMembers(1)
	if f.lookup == onBerth {
		f.servers.Run("rebalance", "--kind", "berth.probe", "--within", "1")
	}
	l.awaitAnswers(t)
	moved := f.analyze(begin)
	t.Logf("join and rebalance: %d grains moved, %d were active twice", moved.starts, moved.overlaps)

	begin, m := time.Now(), f.busiest()
	_ = m.stdin.Close()
	<-m.Done()
	delete(f.members, m.address)
	l.awaitAnswers(t)
	l.end()
	left := f.analyze(begin)
	t.Logf("graceful leave: %d grains moved, %d were active twice", left.starts, left.overlaps)

	if f.lookup == onStock {
		if left.overlaps == 0 {
			t.Error("the probe found no overlap with the stock lookup")
		}
		return
	}
	if moved.starts == 0 || left.starts == 0 || moved.overlaps+left.overlaps > 0 {
		t.Error("want grains to move, and none to be active twice")
	}
	if errs := l.failures(); len(errs) > 0 {
		t.Errorf("%d of %d requests failed, the first with: %v", len(errs), l.made, errs[0])
	}
	if !m.Cmd.ProcessState.Success() || len(f.running(m.address)) > 0 {
		t.Errorf("the member ended with %v and %d running grains", m.Cmd.ProcessState, len(f.running(m.address)))
	}
	if slices.ContainsFunc(f.history(), func(e event) bool { return !e.leased }) {
		t.Error("a grain had no lease, although none was lost")
	}
}

// pause stops a member's process until all its grains have successors.
func (f *fleet) pause() {
	t, l := f.t, f.startLoad()
	defer l.end()
	begin, m := time.Now(), f.busiest()
	before := f.memberID(m.address)
	m.Signal(syscall.SIGSTOP)
	proctest.Await(t, "the member has left the topology", func() bool { return f.memberID(m.address) == "" })
	l.awaitAnswers(t)
	frozen := f.running(m.address)
	m.Signal(syscall.SIGCONT)
	if f.lookup == onStock {
		proctest.Await(t, "the probe finds a late handler with the stock lookup", func() bool { return f.analyze(begin).begins > 0 })
		t.Logf("pause: %d grains, at least %d handlers began late", len(frozen), f.analyze(begin).begins)
		return
	}
	proctest.Await(t, "the frozen grains have stopped", func() bool { return len(f.running(m.address)) == 0 })
	r := f.analyze(begin)
	t.Logf("pause: %d grains, %d handlers began late, %d writes were late", len(frozen), r.begins, len(r.writes))
	if r.begins > 0 || len(r.writes) == 0 || slices.ContainsFunc(r.writes, func(e event) bool { return e.what == "stop" && e.leased }) {
		t.Errorf("want no late handler, and late stops without a lease; the late writes are %+v", r.writes)
	}
	if refused := replayOnStore(f.history()); !slices.Equal(refused, r.writes) {
		t.Errorf("a fenced store refuses %+v, want exactly the late writes %+v", refused, r.writes)
	}

	proctest.Await(t, "the member is in the topology under its ID", func() bool { return f.memberID(m.address) == before })
	fresh := 0
	proctest.Await(t, "the member hosts grains again", func() bool {
		fresh++
		return f.client.Get(fmt.Sprint(fresh), "echo").GetAddress() == m.address
	})
}

// replayOnStore returns the events that a resource which checks epochs refuses.
func replayOnStore(history []event) (refused []event) {
	store := fence.NewStore[string](identities)
	for _, e := range history {
		var err error
		switch e.what {
		case "start":
			_, err = store.Claim(e.identity, e.epoch)
		case "write", "stop":
			err = store.Write(e.identity, e.epoch, e.what)
		}
		if err != nil {
			refused = append(refused, e)
		}
	}
	return refused
}

// memberID returns the ID under which the client's topology lists an address, or "".
func (f *fleet) memberID(address string) string { return memberAt(f.client, address).GetId() }

func (f *fleet) kill() {
	t, l := f.t, f.startLoad()
	defer l.end()
	begin, m := time.Now(), f.busiest()
	m.Kill()
	var orphan string
	for _, e := range f.running(m.address) {
		orphan = e.identity
		e.what, e.at = "stop", time.Now().UnixNano()
		f.record(e)
	}
	// protoactor-go tries to connect for ten seconds, and returns the dead letter only then.
	time.Sleep(time.Second)
	if _, err := f.client.Request(orphan, "probe", &emptypb.Empty{}, cluster.WithTimeout(8500*time.Millisecond)); err != nil {
		t.Errorf("a request that was made after the kill got %v, want the successor's response", err)
	}
	l.awaitAnswers(t)
	gap, r := time.Since(begin), f.analyze(begin)
	t.Logf("kill -9: %d grains moved, %d were active twice; all answered after %v", r.starts, r.overlaps, gap)
	if limit := memberTTL*5/4 + f.client.Config.RequestTimeoutTime + time.Second; r.starts == 0 || r.overlaps > 0 || gap > limit {
		t.Errorf("want grains to move, none to be active twice, and answers within %v", limit)
	}
}

// TestServerFaults kills the leader, and then a second server.
func TestServerFaults(t *testing.T) {
	t.Parallel()
	s := startServers(t)
	f := startFleet(t, s, onBerth)
	l := f.startLoad(cluster.WithTimeout(3 * memberTTL))
	begin, leader := time.Now(), slices.Index(s.processes, s.Leader(s.processes))
	s.processes[leader].Kill()
	for time.Since(begin) < memberTTL*5/4 { // a lease that was not renewed would have expired by then
		l.awaitAnswers(t)
	}
	if errs := l.failures(); len(errs) > 0 || f.analyze(begin).starts > 0 {
		t.Errorf("without the leader, %d grains restarted, and these of %d requests failed: %v", f.analyze(begin).starts, l.made, errs)
	}

	l = f.startLoad()
	s.processes[(leader+1)%3].Kill()
	outage := time.Now()
	for address := range f.members {
		proctest.Await(t, "all grains have stopped without a majority", func() bool { return len(f.running(address)) == 0 })
	}
	// The second of slack is for the renewals that a leader grants before it notices the outage.
	for _, e := range f.history() {
		if late := time.Unix(0, e.at).Sub(outage); e.what == "begin" && late > memberTTL+time.Second {
			t.Errorf("a handler began %v after the majority was lost", late)
		}
	}
	s.processes[leader].Restart()
	l.awaitAnswers(t)
	if r := f.analyze(begin); r.starts < identities || r.overlaps > 0 {
		t.Errorf("after the outage, %d grains started, and %d were active twice", r.starts, r.overlaps)
	}
}

// TestReplacedCluster checks that the application learns when its member can never join again.
func TestReplacedCluster(t *testing.T) {
	s := startServers(t)
	failed := make(chan error, 1)
	config := s.config()
	config.OnFailure = func(err error) { failed <- err }
	startMembers(t, 1, "replaced", config)
	for _, p := range s.processes {
		p.Kill()
	}
	for _, p := range s.processes {
		p.Restart("--data-dir", s.Path(p.Name+"-new"))
	}
	proctest.Await(t, "OnFailure is called", func() bool { return len(failed) > 0 })
	if err := <-failed; !errors.Is(err, lookupclient.ErrClusterMismatch) {
		t.Errorf("OnFailure got %v", err)
	}
}
