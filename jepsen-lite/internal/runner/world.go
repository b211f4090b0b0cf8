package runner

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/nemesis"
	"github.com/berth/berth/jepsen-lite/internal/procs"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

var _ nemesis.World = (*cluster)(nil)

// Servers returns the names of the current servers.
func (k *cluster) Servers() []string {
	var list []string
	for _, s := range k.currentServers() {
		list = append(list, s.Name)
	}
	return list
}

func namesOf(list []*worker) []string {
	var names []string
	for _, w := range list {
		names = append(names, w.Name)
	}
	return names
}

// Members returns the names of the members.
func (k *cluster) Members() []string { return namesOf(k.members) }

// Lockers returns the names of the lock holders.
func (k *cluster) Lockers() []string { return namesOf(k.lockers) }

// Askers returns the names of the client processes.
func (k *cluster) Askers() []string { return namesOf(k.clientProcs) }

// Leader returns the server that was the leader at the last status poll, or "".
func (k *cluster) Leader() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.mu.leader
}

// withProcess calls do with the named process and records the event what, if it is not empty. It is
// not an error if the process was removed, or is already running or stopped.
func (k *cluster) withProcess(name, what string, do func(*worker) error) error {
	w := k.find(name)
	if w == nil {
		return nil
	}
	err := do(w)
	if errors.Is(err, procs.ErrEnded) || errors.Is(err, procs.ErrRuns) {
		return nil
	}
	if err == nil && what != "" {
		k.recordProcess(w, what)
	}
	return err
}

// Kill kills a process and keeps it down until Start is called.
func (k *cluster) Kill(name string) error {
	k.adjustFaultCount(name, history.ProcessKill, 1)
	return k.kill(name)
}

// kill kills a process without counting a fault. The caller restarts it.
func (k *cluster) kill(name string) error {
	return k.withProcess(name, history.ProcessKill, func(w *worker) error {
		w.expectExit()
		return w.Process.Kill()
	})
}

// adjustFaultCount adds more to the number of faults that keep a process paused or down, and
// returns the new number. A graceful stop counts as a kill.
func (k *cluster) adjustFaultCount(name, what string, more int) int {
	w := k.find(name)
	if w == nil {
		return 0
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.activeFaults == nil {
		w.activeFaults = map[string]int{}
	}
	w.activeFaults[what] = max(0, w.activeFaults[what]+more)
	return w.activeFaults[what]
}

// Pause pauses a process with SIGSTOP. If the process is not running, it is paused when it
// restarts.
func (k *cluster) Pause(name string) error {
	k.adjustFaultCount(name, history.ProcessStop, 1)
	return k.withProcess(name, history.ProcessStop, func(w *worker) error { return w.Process.Pause() })
}

// Resume resumes a process, unless another fault also keeps it paused.
func (k *cluster) Resume(name string) error {
	if k.adjustFaultCount(name, history.ProcessStop, -1) > 0 {
		return nil
	}
	return k.resume(name)
}

// resume resumes a process if it is paused.
func (k *cluster) resume(name string) error {
	if w := k.find(name); w == nil || !w.Stopped() {
		return nil
	}
	return k.withProcess(name, history.ProcessGoOn, func(w *worker) error { return w.Process.Resume() })
}

// Stop shuts a process down gracefully.
func (k *cluster) Stop(name string) error {
	k.adjustFaultCount(name, history.ProcessKill, 1)
	return k.withProcess(name, "", func(w *worker) error {
		w.markStopRequested()
		return w.Process.Stop(stopTimeout)
	})
}

// Start restarts a process after Kill or Stop, unless another fault also keeps it down.
func (k *cluster) Start(name string) error { return k.revive(name, -1) }

// Revive restarts a process that exited on its own, unless a fault keeps it down.
func (k *cluster) Revive(name string) error { return k.revive(name, 0) }

// revive adds more to the number of faults that keep a process down, and starts the process if none
// remain.
func (k *cluster) revive(name string, more int) error {
	k.powerMu.RLock()
	defer k.powerMu.RUnlock()
	if k.adjustFaultCount(name, history.ProcessKill, more) > 0 {
		return nil
	}
	return errors.Join(k.ensureRunningLocked(name), k.reapplyPause(name))
}

// reapplyPause pauses a process that was started during a pause fault.
func (k *cluster) reapplyPause(name string) error {
	if w := k.find(name); w == nil || w.Stopped() || k.adjustFaultCount(name, history.ProcessStop, 0) == 0 {
		return nil
	}
	err := k.withProcess(name, history.ProcessStop, func(w *worker) error { return w.Process.Pause() })
	if k.adjustFaultCount(name, history.ProcessStop, 0) == 0 { // the fault ended in the meantime
		err = errors.Join(err, k.resume(name))
	}
	return err
}

// ensureRunning starts a process unless it is running.
func (k *cluster) ensureRunning(name string) error {
	k.powerMu.RLock()
	defer k.powerMu.RUnlock()
	return k.ensureRunningLocked(name)
}

// ensureRunningLocked is like ensureRunning. The caller must hold powerMu.
func (k *cluster) ensureRunningLocked(name string) error {
	return k.withProcess(name, "", func(w *worker) error {
		if w.Runs() {
			return nil
		}
		return k.launch(w)
	})
}

// operateTimeout limits an administrative request.
const operateTimeout = 4 * time.Second

// Transfer transfers leadership to another server.
func (k *cluster) Transfer(ctx context.Context) error {
	s := k.server(k.Leader())
	if s == nil {
		return errors.New("there is no leader")
	}
	ctx, cancel := context.WithTimeout(ctx, operateTimeout)
	defer cancel()
	return k.callServer(s, func(api apiv1.ClusterClient) error {
		_, err := api.TransferLeadership(ctx, &apiv1.TransferLeadershipRequest{})
		return err
	})
}

// Replace adds a server, waits until it is a voter, and removes the named one. If a step times out,
// for example because there is no majority, Replace leaves the cluster as it is and returns done =
// false.
func (k *cluster) Replace(ctx context.Context, name string) (what string, done bool, err error) {
	k.membershipMu.Lock()
	defer k.membershipMu.Unlock()
	return k.replace(ctx, name)
}

// spares returns the number of servers that can still be added.
func (k *cluster) spares() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.config.Scenario.Servers + k.config.Scenario.maxAdded() - k.mu.nextServer
}

// replace is like Replace. The caller must hold membershipMu.
func (k *cluster) replace(ctx context.Context, name string) (what string, done bool, err error) {
	old := k.server(name)
	if old == nil {
		return "nothing: the server was already removed", false, nil
	}
	if k.spares() <= 0 {
		return "nothing: no spare server is left", false, nil
	}
	k.mu.Lock()
	var joined []string
	for _, s := range k.mu.servers {
		if s != old {
			joined = append(joined, s.raft)
		}
	}
	s, err := k.newServerLocked(joined, 0, old.keepsLog)
	if err == nil {
		k.mu.servers = append(k.mu.servers, s)
	}
	k.mu.Unlock()
	if err != nil {
		return "", false, err
	}
	if err := k.launch(s.worker); err != nil {
		return "", false, err
	}
	ctx, cancel := context.WithTimeout(ctx, replaceTimeout)
	defer cancel()
	if !k.await(ctx, func() bool { return k.isVoter(ctx, s) }) {
		return fmt.Sprintf("%s was added but is not a voter yet, so %s stays", s.Name, name), false, nil
	}
	if !k.remove(ctx, old) {
		return fmt.Sprintf("%s was added, but %s could not be removed yet", s.Name, name), false, nil
	}
	return s.Name + " replaces it", true, nil
}

// replaceTimeout limits the replacement of a server.
const replaceTimeout = 10 * time.Second

// isVoter reports whether s considers itself a voter.
func (k *cluster) isVoter(ctx context.Context, s *server) bool {
	status, err := k.status(ctx, s)
	return err == nil && (status.Role == apiv1.Role_FOLLOWER || status.Role == apiv1.Role_LEADER)
}

// isLeader reports whether s considers itself the leader.
func (k *cluster) isLeader(ctx context.Context, s *server) bool {
	status, err := k.status(ctx, s)
	return err == nil && status.Role == apiv1.Role_LEADER
}

// remove removes a server from the cluster and reports whether that was confirmed. A removed server
// exits on its own. An unconfirmed removal may still take effect, so the server stays marked as
// leaving until retryRemovals resolves it.
func (k *cluster) remove(ctx context.Context, old *server) bool {
	old.setLeaving(true)
	removed := k.await(ctx, func() bool {
		for _, s := range k.currentServers() {
			if s == old {
				continue
			}
			err := k.callServer(s, func(api apiv1.ClusterClient) error {
				ctx, cancel := context.WithTimeout(ctx, operateTimeout)
				defer cancel()
				_, err := api.RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: old.Name})
				return err
			})
			if err == nil || unknownServer(err) {
				return true
			}
		}
		return false
	})
	if !removed {
		return false
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.servers = slices.DeleteFunc(k.mu.servers, func(s *server) bool { return s == old })
	k.mu.removed = append(k.mu.removed, old)
	k.recordProcess(old.worker, history.ProcessRemoved)
	return true
}

// retryRemovals repeats the removals whose outcome is unknown. It is called after all faults have
// ended.
func (k *cluster) retryRemovals(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, replaceTimeout)
	defer cancel()
	for _, s := range k.currentServers() {
		if s.isLeaving() && !k.remove(ctx, s) {
			s.setLeaving(false)
		}
	}
}

// unknownServer reports whether the cluster rejected a removal because it has no server of that
// name. It returns false if no server could be reached.
func unknownServer(err error) bool {
	e, ok := errors.AsType[*lookupclient.Error](err)
	return ok && e.Reason == apiv1.ReasonInvalidArgument && strings.Contains(e.Message, "there is no server")
}

// Damage kills a server, corrupts one of its files, and restarts it. If the server cannot start,
// Damage replaces it. Damage does nothing unless all servers are voters and a spare is left,
// because the file might hold the only copy of some data.
func (k *cluster) Damage(ctx context.Context, name string, draw uint64) (what string, done bool, err error) {
	k.membershipMu.Lock()
	defer k.membershipMu.Unlock()
	s := k.server(name)
	if s == nil {
		return "nothing: the server was already removed", false, nil
	}
	if k.spares() <= 0 {
		return "nothing: no spare server is left", false, nil
	}
	whole, stop := context.WithTimeout(ctx, operateTimeout)
	defer stop()
	if !k.await(whole, func() bool {
		return !slices.ContainsFunc(k.currentServers(), func(x *server) bool { return !k.isVoter(whole, x) })
	}) {
		return "nothing: not every server is a voter", false, nil
	}
	if err := k.kill(name); err != nil {
		return "", false, err
	}
	if s.keepsLog {
		_ = k.copyLog(s) // the log may be unreadable afterwards
	}
	if what, err = corruptFile(s.data, rand.New(rand.NewPCG(draw, 6))); err != nil {
		return what, false, err
	}
	if err := k.launch(s.worker); err != nil {
		return what, false, err
	}
	s.expectExit() // it may refuse to start
	starting, cancel := context.WithTimeout(ctx, replaceTimeout)
	defer cancel()
	up := k.await(starting, func() bool { return !s.Runs() || k.isVoter(starting, s) })
	if up && s.Runs() {
		s.mu.Lock()
		s.exitExpected = false
		s.mu.Unlock()
		return what, true, nil
	}
	s.setLeaving(true) // even if its replacement times out
	replaced, _, err := k.replace(ctx, name)
	return what + "; it refused to start: " + replaced, true, err
}

// await polls cond until it returns true or ctx is done, and reports whether it returned true.
func (k *cluster) await(ctx context.Context, cond func() bool) bool {
	t := time.NewTicker(50 * time.Millisecond)
	defer t.Stop()
	for !cond() {
		select {
		case <-t.C:
		case <-ctx.Done():
			return false
		}
	}
	return true
}
