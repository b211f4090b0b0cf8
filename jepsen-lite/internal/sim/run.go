package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/berth/berth/jepsen-lite/internal/check"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/judge"
	"github.com/berth/berth/jepsen-lite/internal/replay"
	"github.com/berth/berth/jepsen-lite/internal/workload"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// Outcome is the result of a run.
type Outcome struct {
	// Found has one line for each violation.
	Found []string
	// Replayed indicates that the servers' logs together were complete, and the history was checked
	// against them.
	Replayed bool
	// Trace is a hash of the whole run: every operation and hold, every message with its time, the
	// count of random numbers drawn, and the addresses of mapped files.
	Trace string
	// History is the recorded history.
	History *history.History
	// Lived is the length of the run in virtual time. Slowest is the longest wait for a required
	// condition.
	Lived   time.Duration
	Slowest Wait

	handedOver int64
	events     []history.Event
	err        error                     // an error in the test itself
	logs       map[string][]replay.Entry // Raft logs by server name
	logsErr    error                     // why the logs could not be read
}

// Wait is how long it took for a condition to hold.
type Wait struct {
	For  string
	Took time.Duration
}

// shutdownTimeout is how long servers and members may take to shut down, in virtual time.
const shutdownTimeout = 30 * time.Second

// Run executes a plan in its own synctest bubble and checks the history.
func Run(t *testing.T, p Plan) *Outcome {
	t.Helper()
	watchdog := newWatchdog(func(after time.Duration) { panic(fmt.Sprintf("seed %d is still running after %v", p.Seed, after)) })
	watchdog.start()
	defer watchdog.stop()
	if seeded != nil {
		seeded(true, p.Seed)
		p.beginStalls()
	}
	out := &Outcome{}
	var trace func(chance uint64, mapped uintptr) string
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, p)
		w.journal.notifyOnRecord(watchdog.noteProgress)
		work := []string{check.WorkLookup, check.WorkActivation, check.WorkLock, check.WorkWatch, check.WorkExport, check.WorkOnDemand}
		if p.SnapshotEntries == 0 {
			work = append(work, check.WorkLog)
		}
		if p.Timers {
			work = append(work, check.WorkAlarm)
		}
		if p.Counters {
			work = append(work, check.WorkCounter)
		}
		if p.hasIncident() {
			work = append(work, check.WorkIncident)
		}
		if p.hasBlocks() {
			work = append(work, check.WorkBlock)
		}
		w.journal.Record(history.Event{Run: &history.Run{
			Format: history.Format, Scenario: "sim", Seed: p.Seed, Tier: 1, Workload: work,
			Servers: p.hosts("s", p.Servers), Members: p.hosts("m", p.Members),
			Bounds: history.Bounds{Progress: int64(2 * progressTimeout)},
		}})
		w.run()
		out.Lived = time.Duration(w.journal.now())
		out.handedOver = w.handedOver.Load()
		w.phase(history.PhaseTeardown)
		// A buggy cluster may never shut down. The panic is then the only report of its violations.
		stuck := time.AfterFunc(shutdownTimeout, func() {
			panic(fmt.Sprintf("seed %d: the servers did not shut down within %v; earlier violations: %q",
				p.Seed, shutdownTimeout, w.violations))
		})
		w.close()
		stuck.Stop()
		// synctest fails the run if a goroutine leaks, so the history needs no leak counts.
		w.journal.Record(history.Event{Leaks: &history.Leaks{}})
		w.journal.Record(history.Event{End: &history.End{}})
		out.Found, out.Slowest, out.events, out.err = w.violations, w.slowest, w.journal.events, w.journal.err
		out.logs, out.logsErr = w.logs()
		trace = w.journal.hash
	})
	var state uint64
	if seeded != nil {
		state = seeded(false, 0)
	}
	out.Trace = trace(state, nextMapping(t))
	out.check(t)
	return out
}

// nextMapping returns the address at which the next file would be mapped. A difference in these
// addresses rarely changes a run, so the trace includes them to expose it every time.
func nextMapping(t *testing.T) uintptr {
	t.Helper()
	b, err := unix.Mmap(-1, 0, 1, unix.PROT_READ, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Munmap(b) }()
	return reflect.ValueOf(b).Pointer()
}

// Keep writes the checkers' inputs to dir: the history as [HistoryFile], and each server's log as
// [LogFile].
func (o *Outcome) Keep(dir string, seed uint64) error {
	var b []byte
	for i := range o.events {
		var err error
		if b, err = history.Append(b, &o.events[i]); err != nil {
			return err
		}
	}
	errs := []error{os.WriteFile(filepath.Join(dir, HistoryFile(seed)), b, 0o600)}
	for server, entries := range o.logs {
		var log bytes.Buffer
		errs = append(errs, replay.Write(&log, entries), os.WriteFile(filepath.Join(dir, LogFile(seed, server)), log.Bytes(), 0o600))
	}
	return errors.Join(errs...)
}

// check runs the checkers on the history and adds their violations to o.Found.
func (o *Outcome) check(t *testing.T) {
	t.Helper()
	h, err := history.FromEvents(o.events)
	if err == nil {
		err = o.err
	}
	if err != nil {
		t.Fatal(err)
	}
	o.History = h
	options := check.Options{LogErr: o.logsErr}
	if o.logsErr == nil {
		options.Log, options.LogErr = judge.Timeline(h, o.logs)
	}
	o.Replayed = options.Log != nil
	for _, r := range check.Run(h, options).Checkers {
		switch r.Valid {
		case check.False, check.Unknown:
			o.Found = append(o.Found, fmt.Sprintf("%s: %s: %s %s (operations %v)", r.Checker, r.Valid, r.Subject, r.Why, r.Ops))
		case check.Idle:
			needsLog := r.Checker == "log" || r.Checker == "requests"
			if r.Checker == "positions" || (o.Replayed && needsLog) {
				o.Found = append(o.Found, r.Checker+": it had nothing to check")
			}
		}
	}
}

// run starts the members and the workload, injects the faults, waits for recovery, and makes the
// final checks.
func (w *world) run() {
	w.phase(history.PhaseSteady)
	w.setKinds()
	for _, m := range w.hosts("m", w.Members) {
		w.revive(m)
	}
	if w.Counters {
		w.setUpCounters()
	}
	if w.balanced != nil {
		w.setUpBalancing()
	}
	if w.pinning {
		w.awaitPinLevel()
	}
	begin := time.Now()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	w.callers = &callerGroup{ctx: ctx}
	start, all := w.callers.start, &w.callers.wg
	for _, name := range w.hosts("c", w.Clients) {
		start(w.caller(name, name, ""), (*caller).work)
	}
	if w.Clients > 0 {
		start(w.caller("burst", "c1", ""), (*caller).burst)
	}
	for _, name := range w.hosts("l", w.Lockers) {
		start(w.caller(name, name, ""), (*caller).contend)
	}
	start(w.caller("watching", "c1", ""), (*caller).watchEvents)
	for _, name := range w.hosts("m", w.Members) {
		start(w.caller("summoning-"+name, name, ""), (*caller).activateOnDemand)
		if w.pinning {
			start(w.caller("creating-"+name, name, ""), (*caller).placeOnOwnMember)
		}
	}
	start(w.caller("dismissing", "c1", ""), (*caller).displaceOnDemand)
	start(w.caller("breaking", "c1", ""), (*caller).breakLocks)
	if w.Seed%promptBreakEvery == 0 {
		start(w.caller("breaking-promptly", "c1", ""), (*caller).breakIfCutOff)
	}
	for _, s := range w.hosts("s", w.Servers) {
		// Each server has callers on its own host that use only that server. They see what it
		// serves locally during any partition, and on the majority side they make progress
		// immediately. One of them only reads, because writes can block.
		start(w.caller("beside-"+s, s, s), (*caller).work)
		start(w.caller("reader-"+s, s, s), (*caller).read)
		start(w.caller("locker-"+s, s, s), (*caller).contend)
		all.Go(func() { w.pollStatus(ctx, s) })
		all.Go(func() { w.exportLoop(ctx, s) })
	}
	if w.Counters {
		w.startCounters()
	}
	if w.Timers {
		start(w.caller("timing", "c1", ""), w.placeTimers)
	}
	w.phase(history.PhaseFaults)
	w.injectFaults(begin)
	time.Sleep(time.Until(begin.Add(w.Length)))
	w.phase(history.PhaseHealed)
	w.healed.Store(true)
	healed := time.Now()
	w.coverage.StartRound()
	w.counters.ResetWriters()
	time.Sleep(healedDuration)
	if w.Counters {
		w.awaitCounters(healed)
	}
	if w.Timers {
		w.awaitTimers(healed)
	}
	w.eventually(healed, "members activate identities by themselves", func(context.Context) error {
		if !w.selfActivated.Load() {
			return errors.New("no member has done so")
		}
		return nil
	})
	// A session that was partitioned holds its lock until its lease expires, and a rare operation
	// may not have been drawn yet. This check comes last, because a kind of operation can be
	// attempted for the first time as long as the workload runs.
	w.eventually(healed, "every kind of operation succeeds", func(context.Context) error {
		if pending := w.coverage.Pending(); len(pending) > 0 {
			return fmt.Errorf("no success yet for %v", pending)
		}
		return nil
	})
	cancel()
	all.Wait()
	w.finalChecks(w.callers.callers[0])
	for _, c := range w.callers.callers {
		_ = c.client.Close()
	}
}

// callerGroup runs the callers of the workload.
type callerGroup struct {
	ctx context.Context // canceled when the workload ends
	wg  sync.WaitGroup

	mu      sync.Mutex
	callers []*caller
}

// start runs work with c in a new goroutine.
func (x *callerGroup) start(c *caller, work func(*caller, context.Context)) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.callers = append(x.callers, c)
	x.wg.Go(func() { work(c, x.ctx) })
}

// healedDuration is the minimum time that the workload continues after the faults. The lock of the
// last killed holder is free only after its session expires, which the newest leader counts from
// its own election. run waits for that separately.
const healedDuration = 12 * time.Second

// pollStatus records a server's status every second.
func (w *world) pollStatus(ctx context.Context, server string) {
	client := w.client("watcher", server)
	defer func() { _ = client.Close() }()
	for ctx.Err() == nil {
		call, cancel := context.WithTimeout(ctx, time.Second)
		r, err := apiv1.NewClusterClient(client.Conn()).ServerStatus(call, &apiv1.ServerStatusRequest{})
		cancel()
		if err == nil && r.Role != apiv1.Role_UNSPECIFIED {
			w.journal.Record(history.Event{Server: &history.Server{
				Name: server, Role: strings.ToLower(r.Role.String()), Term: r.Term, Leader: r.Leader, Applied: r.Index, Barrier: r.Barrier,
				LeaseUntil: w.leaseUntil(server, r.ReadLease.AsDuration()),
			}})
			w.digest(server, r.Index, r.Digest, false)
		}
		time.Sleep(time.Second)
	}
}

// digest records the state digest that a server reports at a log index, if it has one.
func (w *world) digest(server string, index uint64, digest string, final bool) {
	if digest != "" && index > 0 {
		w.journal.Record(history.Event{Digest: &history.Digest{Server: server, Index: index, Digest: digest, Final: final}})
	}
}

// maxExportInterval is the longest time between two exports of a server's state.
const maxExportInterval = 8 * time.Second

// exportLoop exports a server's state at random intervals.
func (w *world) exportLoop(ctx context.Context, server string) {
	c := w.caller("saver-"+server, "saver", server)
	defer func() { _ = c.client.Close() }()
	for ctx.Err() == nil {
		if _, _, err := workload.Export(ctx, w.coverage, server, c.client.Conn()); err != nil {
			w.violation("%v", err)
		}
		time.Sleep(c.drawDuration(maxExportInterval))
	}
}

// leaseUntil converts the remaining time of a read lease, by the server's clock, to an expiry in
// the run's time. It returns zero if there is no lease.
func (w *world) leaseUntil(server string, left time.Duration) int64 {
	if left <= 0 {
		return 0
	}
	return w.journal.now() + int64(left)/w.Rates[server]*100
}

func (w *world) phase(name string) {
	w.journal.Record(history.Event{Phase: &history.Phase{Name: name}})
}

// progressTimeout is how long recovery may take after the last fault. TCP doubles its
// retransmission timeout, so a lost message can be two minutes late.
const progressTimeout = 150 * time.Second

// finalChecks waits until every identity is placed and active, every server serves lookups, and all
// servers have the same state.
func (w *world) finalChecks(c *caller) {
	healed := time.Now()
	w.eventually(healed, "the cluster has the expected servers", func(ctx context.Context) error { return w.checkMembership(ctx, c) })
	for at := time.Duration(0); at < w.Length; at += identityLifetime {
		for n := range identities {
			id := identity(at, n)
			w.eventually(healed, fmt.Sprint(id, " is placed"), func(ctx context.Context) error { return place(ctx, c, id) })
			w.eventually(healed, fmt.Sprint(id, " is active on its owner"), func(ctx context.Context) error {
				err := w.checkActive(ctx, c, id)
				if errors.Is(err, lookupclient.ErrNotPlaced) { // its owner has stopped in the meantime
					return errors.Join(err, place(ctx, c, id))
				}
				return err
			})
		}
	}
	w.phase(history.PhaseFinal)
	for _, s := range w.servers() {
		one := w.caller("final-"+s, "c1", s)
		for at := time.Duration(0); at < w.Length; at += identityLifetime {
			for n := range identities {
				w.eventually(healed, fmt.Sprint(s, " serves lookups"), func(ctx context.Context) error {
					return one.LookupFinal(ctx, identity(at, n))
				})
			}
		}
		_ = one.client.Close()
	}
	w.eventually(healed, "the servers agree", func(ctx context.Context) error { return w.checkDigests(ctx, c) })
	if w.certificateOf("s1") != "" {
		w.eventually(healed, "the state is saved", func(ctx context.Context) error { return w.checkCertificates(ctx, c) })
	}
}

// place places an identity and returns only the error.
func place(ctx context.Context, c *caller, id placement.Identity) error {
	_, err := c.Place(ctx, id)
	return err
}

// checkActive returns an error unless id has a running activation with the epoch of its placement.
func (w *world) checkActive(ctx context.Context, c *caller, id placement.Identity) error {
	p, err := c.client.Lookup(ctx, id)
	if err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if epoch := w.active[id]; epoch != p.Epoch {
		return fmt.Errorf("it is settled on %s with epoch %d, but active with epoch %d", p.Member, p.Epoch, epoch)
	}
	return nil
}

// eventually retries try until it succeeds. It records a violation if that takes until
// progressTimeout after healed.
func (w *world) eventually(healed time.Time, what string, try func(context.Context) error) {
	begin := time.Now()
	for {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		err := try(ctx)
		cancel()
		if err == nil {
			w.recordWait(Wait{what, time.Since(begin)})
			return
		}
		if since := time.Since(healed); since > progressTimeout {
			w.violation("%v after all faults ended, still waiting until %s: %v", since, what, err)
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// recordWait keeps track of the longest wait.
func (w *world) recordWait(x Wait) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if x.Took > w.slowest.Took {
		w.slowest = x
	}
}

// checkDigests returns an error unless all servers report the same digest at the same index. It
// records every digest, so the checkers see different digests at one index even if a later attempt
// succeeds.
func (w *world) checkDigests(ctx context.Context, c *caller) error {
	resp, err := apiv1.NewClusterClient(c.client.Conn()).Status(ctx, &apiv1.StatusRequest{})
	if err != nil {
		return err
	}
	if len(resp.Servers) != len(w.servers()) {
		return fmt.Errorf("there are %d servers", len(resp.Servers))
	}
	for _, s := range resp.Servers {
		w.digest(s.Name, s.Index, s.Digest, false)
	}
	first := resp.Servers[0]
	for _, s := range resp.Servers {
		if !s.Reachable || s.Index != first.Index || s.Digest != first.Digest {
			return fmt.Errorf("%s is at %d with %s, %s at %d with %s", first.Name, first.Index, first.Digest, s.Name, s.Index, s.Digest)
		}
	}
	for _, s := range resp.Servers {
		w.digest(s.Name, s.Index, s.Digest, true)
	}
	return nil
}
