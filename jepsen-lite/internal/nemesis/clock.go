package nemesis

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"
)

const (
	// driftMax is 10%, in parts per million. A clock that is 10% fast and one that is 10% slow stay
	// within the 25% drift margin of leases.
	driftMax = 100_000
	// crawlPPM slows a clock to a tenth of its rate. A lease on that clock must outlast the
	// cluster's wait even if a new leader is elected and restarts the wait.
	crawlPPM = -900_000
	// wallMax limits a jump of the wall clock, and forwardMax a jump of the monotonic clock.
	wallMax, forwardMax = 24 * time.Hour, 10 * time.Second
)

// beginCrawl slows the targets' clocks and partitions them, so that they cannot learn that their
// leases have expired. A server is partitioned only from the other servers, so that clients still
// reach it.
func beginCrawl(w World, s Step, targets []string) (*Begun, error) {
	if s.Target != Member && s.Target != Locker {
		s.Kind = CutPeers
	}
	l := linkFaultFor(s, w, targets)
	undo, err := w.Degrade(l.change)
	restoreClocks, clockErr := skewClocks(w, targets, func(string) ClockFault { return ClockFault{RatePPM: crawlPPM} })
	return &Begun{Targets: targets, Detail: "clock at a tenth of its rate, partitioned " + l.detail, End: func(context.Context) error {
		return errors.Join(undo(), restoreClocks())
	}}, errors.Join(err, clockErr)
}

// skewClocks applies faultFor(name) to each target's clock until undo is called.
func skewClocks(w World, targets []string, faultFor func(name string) ClockFault) (undo func() error, err error) {
	var undos []func() error
	var errs []error
	for _, name := range targets {
		undo, err := w.Clock(name, faultFor(name))
		undos, errs = append(undos, undo), append(errs, err)
	}
	return func() error {
		var errs []error
		for _, undo := range undos {
			errs = append(errs, undo())
		}
		return errors.Join(errs...)
	}, errors.Join(errs...)
}

// beginClockFault starts a clock fault, with separate random parameters for each target.
func beginClockFault(w World, s Step, targets []string) (*Begun, error) {
	if s.Kind == Crawl {
		return beginCrawl(w, s, targets)
	}
	rng := rand.New(rand.NewPCG(s.Draw, 7))
	b := &Begun{Targets: targets}
	faults := map[string]ClockFault{}
	for _, name := range targets {
		var f ClockFault
		switch s.Kind {
		case Drift:
			f.RatePPM = rng.Int64N(2*driftMax+1) - driftMax
		case WallJump:
			f.Wall = time.Duration(rng.Int64N(2*int64(wallMax))) - wallMax
		case Forward:
			f.Step = time.Duration(rng.Int64N(int64(forwardMax)))
		}
		faults[name] = f
		b.Detail += fmt.Sprintf("%s %+.1f %% %v %v; ",
			name, float64(f.RatePPM)/10_000, f.Step.Round(time.Millisecond), f.Wall.Round(time.Second))
	}
	undo, err := skewClocks(w, targets, func(name string) ClockFault { return faults[name] })
	b.End = func(context.Context) error { return undo() }
	return b, err
}
