package nemesis

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/switchnet"
)

// This file has the faults that determine whether the leader must change.

// beginSlowLeader slows the leader's disk. End fails if that server is still the leader.
func beginSlowLeader(w World, s Step) (*Begun, error) {
	leader := w.Leader()
	if leader == "" {
		return &Begun{Detail: "nothing: there is no leader", Undone: true, End: noop}, nil
	}
	sync := randomDuration(rand.New(rand.NewPCG(s.Draw, 9)), 400*time.Millisecond, 700*time.Millisecond).Round(time.Millisecond)
	undo, err := w.Disk(leader, DiskFault{Sync: sync})
	end := func(context.Context) (err error) {
		if w.Leader() == leader {
			err = fmt.Errorf("%s is still the leader after %v in which each of its syncs took %v",
				leader, s.Lasts.Round(time.Millisecond), sync)
		}
		return errors.Join(err, undo())
	}
	return &Begun{Targets: []string{leader}, Detail: fmt.Sprintf("each sync takes %v", sync), End: end}, err
}

// failoverSync is how long a sync takes during [SlowFailover], as on a throttled network volume.
const failoverSync = 300 * time.Millisecond

// beginSlowFailover slows all disks and kills the targets. End reverts both.
func beginSlowFailover(w World, targets []string) (*Begun, error) {
	var undos []func() error
	var errs []error
	for _, name := range w.Servers() {
		undo, err := w.Disk(name, DiskFault{Sync: failoverSync})
		undos = append(undos, undo)
		errs = append(errs, err)
	}
	end := func(ctx context.Context) (err error) {
		for _, undo := range undos {
			err = errors.Join(err, undo())
		}
		return errors.Join(err, forEach(targets, w.Start)(ctx))
	}
	detail := fmt.Sprintf("SIGKILL while each sync takes %v on all servers", failoverSync)
	return &Begun{Targets: targets, Detail: detail, Do: forEach(targets, w.Kill), End: end}, errors.Join(errs...)
}

// beginOneWayLink cuts one direction of the link between the leader and a follower. End fails if the
// leader has changed. The follower is the same in every step, because the leader would lose its
// majority if the previous one had not reconnected yet.
func beginOneWayLink(w World, s Step) (*Begun, error) {
	leader := w.Leader()
	followers := slices.DeleteFunc(w.Servers(), func(name string) bool { return name == leader })
	if leader == "" || len(followers) < 2 {
		return &Begun{Detail: "nothing: there is no leader with two followers", Undone: true, End: noop}, nil
	}
	source, target := leader, followers[0]
	if s.Target == Follower {
		source, target = target, source
	}
	undo, err := w.Degrade(func(from, to string, l *switchnet.Link) {
		l.Cut = l.Cut || (from == source && to == target)
	})
	detail := fmt.Sprintf("traffic from %s to %s dropped", source, target)
	end := func(context.Context) (err error) {
		if now := w.Leader(); now != leader {
			err = fmt.Errorf("the leader changed from %s to %q with only the %s", leader, now, detail)
		}
		return errors.Join(err, undo())
	}
	return &Begun{Targets: followers[:1], Detail: detail, End: end}, err
}
