package nemesis

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// Begun is a fault in progress.
type Begun struct {
	// Targets lists what the fault affects. Detail describes it for a human reader.
	Targets []string
	Detail  string
	// Undone reports that the fault could not be injected; Detail gives the reason. It is valid
	// only after End has returned.
	Undone bool
	// Do injects the fault and must be called after its start has been recorded. It is nil if Begin
	// already injected the fault.
	Do func(ctx context.Context) error
	// End heals the fault. Other faults in progress stay in effect.
	End func(ctx context.Context) error
}

// Begin starts the fault of step s. An error indicates a failure of the test, not of the cluster.
// If the intended target does not exist, for example because there is no leader, Begin picks a
// random server.
func Begin(ctx context.Context, w World, s Step) (*Begun, error) {
	targets := pickTargets(w, s)
	switch {
	case s.Kind == Flap:
		return beginFlap(ctx, w, s, targets)
	case s.Kind == OneWayLink:
		return beginOneWayLink(w, s)
	case s.Kind == LagCut:
		return beginLagCut(ctx, w, targets[0])
	case s.Kind == LagTransfer:
		return beginLagTransfer(w, s, targets[0])
	case s.Kind == SlowLeader:
		return beginSlowLeader(w, s)
	case s.Kind == SlowFailover:
		return beginSlowFailover(w, targets)
	case s.Kind == Stall:
		return beginStalls(ctx, w, s, targets), nil
	case s.Kind == SilentDNS:
		return beginSilentDNS(w, targets)
	case s.Kind == RestartProxy:
		return beginProxyRestarts(ctx, w)
	case s.Clock():
		return beginClockFault(w, s, targets)
	case s.Network():
		l := linkFaultFor(s, w, targets)
		undo, err := w.Degrade(l.change)
		return &Begun{Targets: l.targets, Detail: l.detail, End: func(context.Context) error { return undo() }}, err
	}
	switch s.Kind {
	case Kill:
		return &Begun{Targets: targets, Detail: "SIGKILL", End: forEach(targets, w.Start)}, forEach(targets, w.Kill)(ctx)
	case Pause:
		return &Begun{Targets: targets, Detail: "SIGSTOP", End: forEach(targets, w.Resume)}, forEach(targets, w.Pause)(ctx)
	case Restart:
		return &Begun{Targets: targets, Detail: "SIGTERM", End: forEach(targets, w.Start)}, forEach(targets, w.Stop)(ctx)
	case Transfer:
		return beginTransfer(ctx, w, s)
	case TransferOnce:
		if err := w.Transfer(ctx); err != nil {
			return &Begun{Detail: err.Error(), Undone: true, End: noop}, nil
		}
		return &Begun{End: noop}, nil
	case Block, BlockIdentity:
		return beginBlock(w, s, targets), nil
	case Drain:
		drain := func(ctx context.Context, on bool) error {
			return forEach(targets, func(name string) error { return w.Drain(ctx, name, on) })(ctx)
		}
		undrain := func(ctx context.Context) error { return drain(ctx, false) }
		return &Begun{Targets: targets, Detail: "drained", End: undrain}, drain(ctx, true)
	case Cordon:
		return beginCordon(ctx, w, targets)
	case Overload:
		if w, ok := w.(Overloader); ok {
			return beginOverload(w, s), nil
		}
		return nil, fmt.Errorf("%T does not support the fault %s", w, s.Kind)
	case Replace:
		what, done, err := w.Replace(ctx, targets[0])
		return &Begun{Targets: targets, Detail: what, Undone: !done, End: noop}, err
	case Damage:
		what, done, err := w.Damage(ctx, targets[0], s.Draw)
		return &Begun{Targets: targets, Detail: what, Undone: !done, End: noop}, err
	}
	if s.Disk() {
		return beginDiskFault(w, s, targets)
	}
	return nil, fmt.Errorf("unknown fault kind %q", s.Kind)
}

func noop(context.Context) error { return nil }

// pickTargets resolves the step's target to names.
func pickTargets(w World, s Step) []string {
	rng := rand.New(rand.NewPCG(s.Draw, 4))
	servers, leader := w.Servers(), w.Leader()
	one := func(list []string) []string {
		if len(list) == 0 {
			return nil
		}
		i := rng.IntN(len(list))
		return list[i : i+1]
	}
	switch s.Target {
	case Leader:
		if slices.Contains(servers, leader) {
			return []string{leader}
		}
	case Follower:
		if others := slices.DeleteFunc(slices.Clone(servers), func(n string) bool { return n == leader }); len(others) > 0 {
			return one(others)
		}
	case Minority, LeaderZone:
		rng.Shuffle(len(servers), func(i, j int) { servers[i], servers[j] = servers[j], servers[i] })
		if i := slices.Index(servers, leader); i > 0 && s.Target == LeaderZone {
			servers[0], servers[i] = servers[i], servers[0]
		}
		return servers[:max(1, (len(servers)-1)/2)]
	case Servers:
		return servers
	case Member:
		return one(w.Members())
	case Locker:
		return one(w.Lockers())
	case Client:
		return one(w.Askers())
	case Clients:
		return []string{ClientsHost}
	case Everyone:
		return slices.Concat(servers, w.Members(), w.Lockers(), w.Askers())
	}
	return one(servers)
}

// beginBlock returns a fault that keeps a member or an identity on the block list until End.
// Blocking a member ends its placements immediately, so the block is deferred to Do, which runs
// after the fault has been recorded.
func beginBlock(w World, s Step, targets []string) *Begun {
	b := &Begun{Targets: targets, Detail: "on the block list"}
	if s.Kind == BlockIdentity {
		b.Targets = w.Identities()
		n := rand.New(rand.NewPCG(s.Draw, 8)).IntN(max(1, len(b.Targets)))
		b.Targets = b.Targets[min(n, len(b.Targets)):min(n+1, len(b.Targets))]
	}
	on := func(blocked bool) func(context.Context) error {
		return func(ctx context.Context) error {
			var errs []error
			for _, name := range b.Targets {
				errs = append(errs, w.Block(ctx, name, blocked))
			}
			return errors.Join(errs...)
		}
	}
	b.Do, b.End = on(true), on(false)
	return b
}

// beginOverload returns a fault whose Do floods the cluster for the length of the step.
func beginOverload(w Overloader, s Step) *Begun {
	b := &Begun{Detail: "a flood of placements", End: noop}
	b.Do = func(ctx context.Context) error {
		what, done, err := w.Overload(ctx, s.Lasts)
		b.Detail, b.Undone = what, !done
		return err
	}
	return b
}

// beginFlap repeatedly partitions and reconnects the targets until End.
func beginFlap(ctx context.Context, w World, s Step, targets []string) (*Begun, error) {
	l := isolate(targets)
	undo := func() error { return nil }
	stop := repeat(ctx, flapInterval, func(n int) (err error) {
		if n%2 == 1 {
			return undo()
		}
		undo, err = w.Degrade(l.change)
		return err
	})
	return &Begun{
		Targets: targets,
		Detail:  fmt.Sprintf("every %v", flapInterval),
		End:     func(context.Context) error { return errors.Join(stop(), undo()) },
	}, nil
}

// transferInterval is the time between leadership transfers.
const transferInterval = 700 * time.Millisecond

// beginTransfer repeatedly transfers leadership until End. A failed transfer is expected at times
// and does not fail the test.
func beginTransfer(ctx context.Context, w World, s Step) (*Begun, error) {
	var failed []string
	tries := 0
	stop := repeat(ctx, transferInterval, func(int) error {
		tries++
		if err := w.Transfer(ctx); err != nil {
			failed = append(failed, err.Error())
		}
		return nil
	})
	b := &Begun{Detail: fmt.Sprintf("every %v", transferInterval)}
	b.End = func(context.Context) error {
		err := stop()
		if len(failed) > 0 {
			b.Detail += fmt.Sprintf("; %d of %d failed: %s", len(failed), tries, failed[0])
		}
		b.Undone = len(failed) == tries
		return err
	}
	return b, nil
}

// repeat calls do at the given interval on a new goroutine until stop is called. stop waits for the
// goroutine and returns all errors from do.
func repeat(ctx context.Context, every time.Duration, do func(n int) error) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() {
		t := time.NewTicker(every)
		defer t.Stop()
		var errs []error
		for n := 0; ; n++ {
			errs = append(errs, do(n))
			select {
			case <-ctx.Done():
				done <- errors.Join(errs...)
				return
			case <-t.C:
			}
		}
	}()
	return func() error {
		cancel()
		return <-done
	}
}
