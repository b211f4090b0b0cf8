package incident

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
)

// Journal records the events of a history.
type Journal interface {
	Record(history.Event)
}

// Processes kills and restarts members. Calls for different members may be concurrent.
type Processes interface {
	// Kill ends a member's process without a graceful leave.
	Kill(member string) error
	// Start restarts a member that was killed.
	Start(member string) error
}

// Stage runs one incident. It is safe for concurrent use.
type Stage struct {
	incident  Incident
	seed      uint64
	names     []string // of the members
	journal   Journal
	coldLoads chan struct{} // a semaphore
	ended     chan struct{} // closed when the cause has ended

	mu      sync.Mutex              // guards the fields below
	begun   bool                    // the jobs are set up, and the cause has begun
	members map[string]*memberState // by name
	epochs  map[string]uint64       // of each job's last accepted write
	waiting map[string]bool         // jobs without a write since expectWrites
}

// NewStage returns a stage for the named members. seed determines the jitter.
func NewStage(x Incident, seed uint64, members []string, journal Journal) *Stage {
	s := &Stage{
		incident: x, seed: seed, names: members, journal: journal, coldLoads: make(chan struct{}, coldLoads), ended: make(chan struct{}),
		members: map[string]*memberState{}, epochs: map[string]uint64{}, waiting: map[string]bool{},
	}
	for _, name := range members {
		s.members[name] = &memberState{doomed: make(chan struct{})}
	}
	return s
}

// Run places the jobs, lets the incident happen, and waits until the jobs are served again or their
// time has expired. The checker judges that: an error means that the incident could not be staged.
// Run may be called once.
func (s *Stage) Run(ctx context.Context, c *lookupclient.Client, p Processes) error {
	var callers sync.WaitGroup
	defer callers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	x, all := &s.incident, jobs(s.incident.Jobs)
	onDemand := min(len(all)/4, onDemandMax)
	s.expectWrites("")
	for _, job := range all[:onDemand] {
		callers.Go(func() { demand(ctx, c, job) })
	}
	callers.Go(func() { keep(ctx, c, all[onDemand:]) })
	live, deleted := x.reminders()
	for _, id := range append(live, deleted...) {
		callers.Go(func() { s.startReminder(ctx, c, id) })
	}
	if missing := s.awaitWrites(ctx); missing > 0 {
		return errors.Join(ctx.Err(), fmt.Errorf("%d of %d jobs did not start before the incident", missing, x.Jobs+len(live)))
	}
	s.begin()
	if x.Culprit {
		callers.Go(func() {
			_, _, _ = c.PlaceWith(ctx, culprit, lookupclient.PlaceOptions{Keep: s.seed%2 == 0}) // it is meant to fail
			demand(ctx, c, culprit)
		})
	}
	err := s.sustain(ctx, p)
	s.end()
	if err == nil {
		s.expectWrites(fmt.Sprint("the end of ", x.Kind))
		s.awaitWrites(ctx)
	}
	return errors.Join(err, ctx.Err())
}

// begin starts the cause.
func (s *Stage) begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := &s.incident
	s.begun = true
	for i, name := range s.names {
		m := s.members[name]
		isVictim := x.hitsOneMember() && uint64(i) == s.seed%uint64(len(s.names))
		m.unreachable = x.Kind == DatabaseOutage || isVictim
		if x.Kind == OutOfMemory && m.loads > x.Memory {
			m.doom()
		}
	}
}

// end ends the cause.
func (s *Stage) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.ended)
	for _, name := range s.names {
		s.members[name].unreachable = false
	}
}

// activeLocked reports whether the cause has begun and not ended.
func (s *Stage) activeLocked() bool {
	select {
	case <-s.ended:
		return false
	default:
		return s.begun
	}
}

// sustain returns when the cause is due to end and all members have been restarted.
func (s *Stage) sustain(ctx context.Context, p Processes) error {
	x := &s.incident
	lasting, cancel := context.WithTimeout(ctx, x.Length)
	defer cancel()
	if x.hitsOneMember() && len(s.names) > 1 {
		s.expectWrites("one member broke") // the others can serve every job
		s.awaitWrites(ctx)
	}
	errs := make([]error, len(s.names))
	var all sync.WaitGroup
	for i, name := range s.names {
		all.Go(func() { errs[i] = s.supervise(ctx, lasting, p, i, name) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// supervise kills and restarts member number i in the incident's rhythm, until lasting is done.
func (s *Stage) supervise(ctx, lasting context.Context, p Processes, i int, name string) error {
	x, r := &s.incident, rand.New(rand.NewPCG(s.seed, uint64(i)))
	jittered := func(d time.Duration) time.Duration { return d + time.Duration(r.Int64N(int64(x.Jitter)+1)) }
	restart := func() error {
		if err := p.Kill(name); err != nil {
			return err
		}
		ctxtime.Wait(ctx, jittered(x.Down))
		s.mu.Lock()
		s.members[name] = &memberState{doomed: make(chan struct{})}
		s.mu.Unlock()
		return p.Start(name)
	}
	switch x.Kind {
	case ColdStart:
		return restart()
	case BadRelease, RollingKill:
		for up := time.Duration(i) * x.Stagger; ctxtime.Wait(lasting, up); up = jittered(x.Up) {
			if err := restart(); err != nil {
				return err
			}
		}
	default:
		for s.awaitDoom(lasting, name) && ctxtime.Wait(lasting, jittered(x.Up)) {
			if err := restart(); err != nil {
				return err
			}
		}
	}
	return nil
}

// awaitDoom waits until a load kills a member. It returns false if ctx is done first.
func (s *Stage) awaitDoom(ctx context.Context, name string) bool {
	s.mu.Lock()
	doomed := s.members[name].doomed
	s.mu.Unlock()
	select {
	case <-doomed:
		return true
	case <-ctx.Done():
		return false
	}
}

// expectWrites starts to wait for a write from each job. Unless after is empty, it records a
// [history.Recovery].
func (s *Stage) expectWrites(after string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := &history.Recovery{After: after, Loading: int64(s.incident.loading())}
	reminders, _ := s.incident.reminders()
	for _, job := range append(jobs(s.incident.Jobs), reminders...) {
		if s.activeLocked() && s.incident.Kind != SickProcess && strings.HasPrefix(job.Key, residentPrefix) {
			continue // on a broken member, its requests would fail too
		}
		r.Identities, s.waiting[job.String()] = append(r.Identities, job.String()), true
	}
	if after != "" {
		s.journal.Record(history.Event{Recovery: r})
	}
}

// awaitWrites waits until each job has written, or its time has expired. It returns the number of
// jobs that have not written.
func (s *Stage) awaitWrites(ctx context.Context) (missing int) {
	ctx, cancel := context.WithTimeout(ctx, history.RecoveryLimit+s.incident.loading())
	defer cancel()
	for {
		live := ctxtime.Wait(ctx, 100*time.Millisecond)
		s.mu.Lock()
		missing = len(s.waiting)
		s.mu.Unlock()
		if missing == 0 || !live {
			return missing
		}
	}
}
